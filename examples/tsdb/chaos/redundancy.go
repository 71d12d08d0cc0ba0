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
	// maxLostNodes is the maximum number of datanodes with a lasting fault. It is at most half,
	// because metasrv suspends failover when more datanodes are down.
	maxLostNodes = numDatanodes / 2
	// postKillDelay is the wait between killing a datanode and checking its regions. It lets
	// metasrv finish the datanode's last requests.
	postKillDelay = 700 * time.Millisecond
	// redundancyTimeout limits the wait until a datanode can be destroyed without losing data.
	// rebuildRedundancyTimeout is the longer limit for when metasrv may have to rebuild replicas
	// first.
	redundancyTimeout, rebuildRedundancyTimeout = 8 * time.Second, 25 * time.Second
)

// lastingFault is a datanode fault that outlasts its round of faults, and is undone only after the
// cluster has recovered.
type lastingFault struct {
	node        *local.Datanode
	description string
	undo        func()
}

// regionSnapshot is the result of one ListRegions call, keyed by region id.
type regionSnapshot map[uint64]*metasrvpb.RegionInfo

func (f *faultInjector) snapshotRegions(ctx context.Context) regionSnapshot {
	regions, err := f.listRegions(ctx)
	if err != nil {
		return nil
	}
	all := regionSnapshot{}
	for _, r := range regions {
		all[r.GetRegionId()] = r
	}
	return all
}

// removeDiskIfSafe calls fn to make d's data unavailable, as soon as every region has a complete
// replica elsewhere. If that doesn't happen in time, it skips fn and returns the reason.
//
// d must be dead, so that it acknowledges no more writes. The region snapshot must date from before
// d was killed. d is nil if fn removes only a temporary directory.
func (f *faultInjector) removeDiskIfSafe(ctx context.Context, d *local.Datanode, before regionSnapshot, fn func()) (reason string) {
	switch {
	case before == nil:
		return "metasrv did not respond before"
	case !loadgen.Sleep(ctx, postKillDelay):
		return "the round is over"
	}
	return f.runWhenRedundant(ctx, d, before, redundancyTimeout, fn)
}

// runWhenRedundant calls fn as soon as every region has a complete replica on a datanode other than
// d. On timeout it skips fn and returns the reason.
func (f *faultInjector) runWhenRedundant(ctx context.Context, d *local.Datanode, before regionSnapshot, timeout time.Duration, fn func()) (reason string) {
	for deadline := time.Now().Add(timeout); ; {
		if reason = f.runIfRedundant(ctx, d, before, fn); reason == "" {
			return ""
		}
		if time.Now().After(deadline) || !loadgen.Sleep(ctx, 200*time.Millisecond) {
			return reason
		}
	}
}

func (f *faultInjector) runIfRedundant(ctx context.Context, d *local.Datanode, before regionSnapshot, fn func()) (reason string) {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	now := f.snapshotRegions(ctx)
	if now == nil {
		return "metasrv does not respond"
	}
	if _, err := f.readJournals(); err != nil {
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
		if !f.hasCompleteReplica(before[id], r, away) {
			return fmt.Sprintf("region %d has no other complete copy", id)
		}
	}
	fn()
	return ""
}

// hasCompleteReplica reports whether a region has a complete replica outside the datanodes in away.
// A replica is complete if it is in sync, its journal shows every acknowledged write, and its file
// is on disk. Datanodes with temporary faults count, because they return with their disks.
//
// Normally only the current in-sync set counts, because the region leader may have evicted a
// lagging replica. If there was an election since the earlier snapshot, the earlier set counts too.
// An election must not evict a replica that metasrv still needs, and the final checks verify this.
//
// A replica that has been moved away doesn't count, because its datanode is about to delete it.
func (f *faultInjector) hasCompleteReplica(before, now *metasrvpb.RegionInfo, away map[uint64]bool) bool {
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
			if node := p.GetPeer().GetId(); p.GetInSync() && present[p.GetReplicaId()] && !away[node] && f.journalIndex.hasAllAckedWrites(r.GetRegionId(), p.GetReplicaId()) &&
				f.isReplicaOnDisk(node, r.GetRegionId(), p.GetReplicaId()) {
				return true
			}
		}
	}
	return false
}

// isReplicaOnDisk reports whether the given replica's file exists in node's real data directory.
func (f *faultInjector) isReplicaOnDisk(node, region, replica uint64) bool {
	id := metasrv.RegionID(region)
	name := fmt.Sprintf("region-%d-%d-%d.db", id.Table(), id.Number(), replica)
	_, err := os.Stat(filepath.Join(f.realDataDir(f.cluster.Datanodes[node-1]), name))
	return err == nil
}

// realDataDir returns d's real data directory. It differs from d.Dir during a "volume not mounted"
// fault.
func (f *faultInjector) realDataDir(d *local.Datanode) string {
	return filepath.Join(f.cluster.Dir, fmt.Sprintf("datanode-%d", d.ID))
}

// tryLeaveFaultActive leaves the given fault active on d until the recovery phase ends, provided
// that every region has a complete replica elsewhere. If it returns false, the caller must undo the
// fault and call releaseNode.
func (f *faultInjector) tryLeaveFaultActive(ctx context.Context, d *local.Datanode, before regionSnapshot, l lastingFault, maxAway int) bool {
	l.node = d
	if f.lastingFaultCount() >= maxAway {
		return false
	}
	reason := f.removeDiskIfSafe(ctx, d, before, func() { f.lasting = append(f.lasting, l) })
	if reason != "" && ctx.Err() == nil {
		f.out.Print("  %s does not stay %s: %s", datanodeName(d), l.description, reason)
	}
	return reason == ""
}

func (f *faultInjector) lastingFaultCount() int {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	return len(f.lasting)
}

// undoLastingFaults undoes the faults that were kept beyond their round, and releases their
// datanodes.
func (f *faultInjector) undoLastingFaults() {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	for _, l := range f.lasting {
		l.undo()
		f.releaseNode(l.node)
		f.out.Print("  %s is no longer %s", datanodeName(l.node), l.description)
	}
	f.lasting = nil
}
