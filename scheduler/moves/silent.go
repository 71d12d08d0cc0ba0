package moves

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// tooManySilent updates the list of nodes that have been silent for long. It returns true if too
// many of them have replicas that other nodes would have to take.
func (d *Loop) tooManySilent(ctx context.Context, seen *observation, maxPercent int) (bool, error) {
	statuses, err := d.Tracker.Nodes(seen.View, seen.Now)
	if err != nil {
		return false, err
	}
	placed, err := d.Placed.At(ctx, seen.View)
	if err != nil {
		return false, err
	}
	d.rebuilds.silent = map[metasrv.NodeID]time.Duration{}
	all, repairAfter := 0, d.repairAfter()
	for _, s := range statuses {
		info := s.Record.GetInfo()
		if s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || !info.GetKeepsLeases() || info.GetGroup() != "" {
			continue // a group or no node rebuilds its replicas, and it takes no others
		}
		silence := d.Tracker.Silence(s, seen.Now)
		silent := s.State == metasrvpb.NodeState_NODE_STATE_DOWN && silence >= repairAfter
		if silent && placed[uint64(s.ID)].Replicas == 0 {
			continue // all its replicas have been rebuilt
		}
		if all++; silent {
			d.rebuilds.silent[s.ID] = silence
		}
	}
	exceed := func(n int) bool { return n > 1 && n*100 > (all-len(d.rebuilds.silent)+n)*maxPercent }
	if !exceed(len(d.rebuilds.silent)) {
		return false, nil
	}
	n, err := d.countRebuildable(seen)
	return exceed(n), err
}

// countPeriod is how long the result of countRebuildable is cached. The count may need a scan of
// all routes.
const countPeriod = 10 * time.Second

// countRebuildable returns how many silent nodes have replicas that can be rebuilt. A replica can
// be rebuilt while its region has a leader that serves it.
func (d *Loop) countRebuildable(seen *observation) (int, error) {
	r := &d.rebuilds
	if seen.Now.Before(r.counted.Add(countPeriod)) && r.countedOf == len(r.silent) {
		return r.rebuildable, nil
	}
	found := map[uint64]bool{}
	for route, err := range router.Routes(seen.View) {
		if err != nil {
			return 0, err
		}
		for _, region := range route.GetRegions() {
			d.findRebuildable(seen, region, found)
		}
		if len(found) == len(r.silent) {
			break
		}
	}
	r.counted, r.countedOf, r.rebuildable = time.Now(), len(r.silent), len(found)
	return r.rebuildable, nil
}

// findRebuildable adds the silent nodes with a replica of a region to found, if another node serves
// the region.
func (d *Loop) findRebuildable(seen *observation, region *storagepb.RegionRecord, found map[uint64]bool) {
	for _, r := range region.GetReplicas() {
		if _, silent := d.rebuilds.silent[metasrv.NodeID(r.GetNodeId())]; !silent || found[r.GetNodeId()] {
			continue
		}
		if leader := observed.Replica(region, region.GetLeaderReplicaId()); leader != nil && seen.Serves(region, leader) {
			found[r.GetNodeId()] = true
		}
	}
}
