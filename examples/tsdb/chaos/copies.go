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
	// maxLostNodes is how many datanodes may be lost for long at the same time. metasrv elects no
	// region leaders while more than half of the datanodes are silent.
	maxLostNodes = datanodes / 2
	// settleDelay is how long a killed datanode must be dead before its regions are checked. By
	// then, metasrv has carried out the last requests of the datanode.
	settleDelay = 700 * time.Millisecond
	// redundancyTimeout limits the wait until a datanode can fail without data loss.
	// rebuildRedundancyTimeout is the limit in a recovery phase, where metasrv may first have to
	// rebuild replicas.
	redundancyTimeout, rebuildRedundancyTimeout = 8 * time.Second, 25 * time.Second
)

// lastingFault is a fault of a datanode that is undone only after the recovery phase.
type lastingFault struct {
	node *local.Datanode
	what string
	undo func()
}

// regionSnapshot has the regions by id, as metasrv described them at one time.
type regionSnapshot map[uint64]*metasrvpb.RegionInfo

func (f *injector) snapshotRegions(ctx context.Context) regionSnapshot {
	regions, err := f.regions(ctx)
	if err != nil {
		return nil
	}
	all := regionSnapshot{}
	for _, r := range regions {
		all[r.GetRegionId()] = r
	}
	return all
}

// loseDisk calls fn, which makes the disk of datanode d unavailable. If a region would lose its
// last complete copy, loseDisk skips fn and returns the reason.
//
// The datanode must be dead, so that it acknowledges no more writes. before has the regions from a
// time when the datanode was still alive. d is nil if all datanodes keep their disks.
func (f *injector) loseDisk(ctx context.Context, d *local.Datanode, before regionSnapshot, fn func()) (why string) {
	switch {
	case before == nil:
		return "metasrv did not respond before"
	case !loadgen.Sleep(ctx, settleDelay):
		return "the round is over"
	}
	return f.whenRedundant(ctx, d, before, redundancyTimeout, fn)
}

// whenRedundant calls fn as soon as every region has a complete copy on a datanode other than d.
// After the timeout, it returns the reason.
func (f *injector) whenRedundant(ctx context.Context, d *local.Datanode, before regionSnapshot, timeout time.Duration, fn func()) (why string) {
	for deadline := time.Now().Add(timeout); ; {
		if why = f.ifRedundant(ctx, d, before, fn); why == "" {
			return ""
		}
		if time.Now().After(deadline) || !loadgen.Sleep(ctx, 200*time.Millisecond) {
			return why
		}
	}
}

func (f *injector) ifRedundant(ctx context.Context, d *local.Datanode, before regionSnapshot, fn func()) (why string) {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	now := f.snapshotRegions(ctx)
	if now == nil {
		return "metasrv does not respond"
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
func (f *injector) survives(before, now *metasrvpb.RegionInfo, away map[uint64]bool) bool {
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
func (f *injector) isOnDisk(node, region, replica uint64) bool {
	id := metasrv.RegionID(region)
	name := fmt.Sprintf("region-%d-%d-%d.db", id.Table(), id.Number(), replica)
	_, err := os.Stat(filepath.Join(f.folder(f.cluster.Datanodes[node-1]), name))
	return err == nil
}

// folder returns the folder on the datanode's own disk. While that disk is not mounted, d.Dir is
// another folder.
func (f *injector) folder(d *local.Datanode) string {
	return filepath.Join(f.cluster.Dir, fmt.Sprintf("datanode-%d", d.ID))
}

// keepFaulty extends the fault of a datanode to the end of the recovery phase, if every region has
// another complete copy. If it returns false, the caller must undo the fault and call releaseNode.
func (f *injector) keepFaulty(ctx context.Context, d *local.Datanode, before regionSnapshot, l lastingFault, maxAway int) bool {
	l.node = d
	if f.awayCount() >= maxAway {
		return false
	}
	why := f.loseDisk(ctx, d, before, func() { f.lasting = append(f.lasting, l) })
	if why != "" && ctx.Err() == nil {
		f.out.Print("  %s does not stay %s: %s", datanodeName(d), l.what, why)
	}
	return why == ""
}

func (f *injector) awayCount() int {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	return len(f.lasting)
}

// undoLasting ends the lasting faults.
func (f *injector) undoLasting() {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	for _, l := range f.lasting {
		l.undo()
		f.releaseNode(l.node)
		f.out.Print("  %s is no longer %s", datanodeName(l.node), l.what)
	}
	f.lasting = nil
}
