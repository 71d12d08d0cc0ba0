package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

const (
	// mostAway is how many datanodes may be lost for long at the same time. metasrv elects no
	// region leaders while more than half of the datanodes are silent.
	mostAway = datanodes / 2
	// settled is how long a killed datanode must be dead before its regions are checked. By then,
	// metasrv has carried out the last requests of the datanode.
	settled = 700 * time.Millisecond
	// losePatience is how long the run waits until it can do without a datanode. calmPatience is
	// the same for a calm, in which metasrv may first have to rebuild replicas. metasrv begins to
	// rebuild them after repairAfter.
	losePatience, calmPatience = 8 * time.Second, 25 * time.Second
)

// lasting is a datanode that stays disturbed until the calm is over.
type lasting struct {
	node *local.Datanode
	what string
	end  func()
}

// sets has the regions by id, as metasrv described them at one moment.
type sets map[uint64]*metasrvpb.RegionInfo

func (f *faults) sets(ctx context.Context) sets {
	regions, err := f.regions(ctx)
	if err != nil {
		return nil
	}
	all := sets{}
	for _, r := range regions {
		all[r.GetRegionId()] = r
	}
	return all
}

// lose calls fn, which takes away the disk of datanode d for long or for ever. It doesn't call fn
// if a region would have no complete copy left. Then it returns the reason.
//
// The datanode must be dead, so that it acknowledges no more writes. before has the regions from a
// time when the datanode was still alive. d is nil if all datanodes keep their disks.
func (f *faults) lose(ctx context.Context, d *local.Datanode, before sets, fn func()) (why string) {
	switch {
	case before == nil:
		return "metasrv did not answer before"
	case !loadgen.Sleep(ctx, settled):
		return "the storm is over"
	}
	return f.whenSpare(ctx, d, before, losePatience, fn)
}

// whenSpare calls fn as soon as every region has a complete copy on another datanode than d. It
// returns the reason if that takes longer than patience.
func (f *faults) whenSpare(ctx context.Context, d *local.Datanode, before sets, patience time.Duration, fn func()) (why string) {
	for deadline := time.Now().Add(patience); ; {
		if why = f.ifSpare(ctx, d, before, fn); why == "" {
			return ""
		}
		if time.Now().After(deadline) || !loadgen.Sleep(ctx, 200*time.Millisecond) {
			return why
		}
	}
}

func (f *faults) ifSpare(ctx context.Context, d *local.Datanode, before sets, fn func()) (why string) {
	f.losing.Lock()
	defer f.losing.Unlock()
	now := f.sets(ctx)
	if now == nil {
		return "metasrv does not answer"
	}
	if _, err := f.journals(); err != nil {
		return err.Error()
	}
	away := map[uint64]bool{}
	if d != nil {
		away[d.ID] = true
	}
	for _, l := range f.lasting {
		away[l.node.ID] = true
	}
	for id, r := range now {
		if !f.survives(before[id], r, away) {
			return fmt.Sprintf("region %d has no other complete copy", id)
		}
	}
	fn()
	return ""
}

// survives reports whether a region keeps a complete copy without the datanodes in away. A complete
// copy is a replica that was in sync. According to the journals, it has every acknowledged write,
// and its file is on the disk of its node. Datanodes that are disturbed but not away count, because
// they return with their disks.
//
// If the region still has the same leader, only the current in-sync set counts. The leader may have
// removed a replica from the earlier set. An election removes only replicas that metasrv can do
// without. So after an election, the earlier in-sync set counts, too. The checks at the end of the
// run show whether metasrv was right.
//
// A replica that was moved away since doesn't count, because its datanode is about to drop it.
func (f *faults) survives(before, now *metasrvpb.RegionInfo, away map[uint64]bool) bool {
	present := map[uint64]bool{}
	for _, p := range now.GetReplicas() {
		present[p.GetReplicaId()] = true
	}
	from := []*metasrvpb.RegionInfo{now}
	if before.GetLeaderEpoch() != now.GetLeaderEpoch() {
		from = append(from, before)
	}
	for _, r := range from {
		for _, p := range r.GetReplicas() {
			if node := p.GetPeer().GetId(); p.GetInSync() && present[p.GetReplicaId()] && !away[node] && f.record.isComplete(r.GetRegionId(), p.GetReplicaId()) &&
				f.isOnDisk(node, r.GetRegionId(), p.GetReplicaId()) {
				return true
			}
		}
	}
	return false
}

// isOnDisk reports whether the file of a replica is in the datanode's own folder.
func (f *faults) isOnDisk(node, region, replica uint64) bool {
	id := metasrv.RegionID(region)
	name := fmt.Sprintf("region-%d-%d-%d.db", id.Table(), id.Number(), replica)
	_, err := os.Stat(filepath.Join(f.folder(f.cluster.Datanodes[node-1]), name))
	return err == nil
}

// folder returns the folder on the datanode's own disk. While that disk is not mounted, d.Dir is
// another folder.
func (f *faults) folder(d *local.Datanode) string {
	return filepath.Join(f.cluster.Dir, fmt.Sprintf("datanode-%d", d.ID))
}

// stay leaves a datanode disturbed until the calm is over, if every region has another complete
// copy. It reports whether the datanode stays disturbed. If not, the caller must undo the fault and
// call give.
func (f *faults) stay(ctx context.Context, d *local.Datanode, before sets, l lasting, most int) bool {
	l.node = d
	if f.awayCount() >= most {
		return false
	}
	why := f.lose(ctx, d, before, func() { f.lasting = append(f.lasting, l) })
	if why != "" && ctx.Err() == nil {
		f.out.Print("  %s does not stay %s: %s", datanodeName(d), l.what, why)
	}
	return why == ""
}

func (f *faults) awayCount() int {
	f.losing.Lock()
	defer f.losing.Unlock()
	return len(f.lasting)
}

// recover ends the lasting faults.
func (f *faults) recover() {
	f.losing.Lock()
	defer f.losing.Unlock()
	for _, l := range f.lasting {
		l.end()
		f.give(l.node)
		f.out.Print("  %s is no longer %s", datanodeName(l.node), l.what)
	}
	f.lasting = nil
}
