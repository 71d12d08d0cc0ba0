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

// hasTooManySilentNodes reports whether more than maxPercent of the datanodes need their replicas
// rebuilt. It also refreshes repairScan.silentNodes, the datanodes that have been down for at least
// the repair delay.
func (d *Loop) hasTooManySilentNodes(ctx context.Context, obs *clusterSnapshot, maxPercent int) (bool, error) {
	statuses, err := d.Tracker.Nodes(obs.View, obs.Now)
	if err != nil {
		return false, err
	}
	placed, err := d.Placed.At(ctx, obs.View)
	if err != nil {
		return false, err
	}
	d.repairScan.silentNodes = map[metasrv.NodeID]time.Duration{}
	all, repairAfter := 0, d.repairDelay()
	for _, s := range statuses {
		info := s.Record.GetInfo()
		if s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || !info.GetKeepsLeases() || info.GetGroup() != "" {
			continue // repairs neither move its replicas nor use it as a target
		}
		silence := d.Tracker.Silence(s, obs.Now)
		silent := s.State == metasrvpb.NodeState_NODE_STATE_DOWN && silence >= repairAfter
		if silent && placed[uint64(s.ID)].Replicas == 0 {
			continue // all its replicas have been rebuilt
		}
		if all++; silent {
			d.repairScan.silentNodes[s.ID] = silence
		}
	}
	exceed := func(n int) bool { return n > 1 && n*100 > (all-len(d.repairScan.silentNodes)+n)*maxPercent }
	if !exceed(len(d.repairScan.silentNodes)) {
		return false, nil
	}
	n, err := d.countRebuildableNodes(obs)
	return exceed(n), err
}

// rebuildableNodesCacheTTL is how long the result of countRebuildableNodes is cached. The count may
// need a scan of all routes.
const rebuildableNodesCacheTTL = 10 * time.Second

// countRebuildableNodes returns how many silent nodes have replicas that can be rebuilt. Rebuilding
// a replica requires a serving region leader to copy from.
func (d *Loop) countRebuildableNodes(obs *clusterSnapshot) (int, error) {
	r := &d.repairScan
	if obs.Now.Before(r.countedAt.Add(rebuildableNodesCacheTTL)) && r.silentAtCount == len(r.silentNodes) {
		return r.rebuildableNodes, nil
	}
	found := map[uint64]bool{}
	for route, err := range router.Routes(obs.View) {
		if err != nil {
			return 0, err
		}
		for _, region := range route.GetRegions() {
			d.collectRebuildableNodes(obs, region, found)
		}
		if len(found) == len(r.silentNodes) {
			break
		}
	}
	r.countedAt, r.silentAtCount, r.rebuildableNodes = time.Now(), len(r.silentNodes), len(found)
	return r.rebuildableNodes, nil
}

// collectRebuildableNodes adds to found each silent node that hosts a replica of region, provided
// that region has a serving leader to copy from.
func (d *Loop) collectRebuildableNodes(obs *clusterSnapshot, region *storagepb.RegionRecord, found map[uint64]bool) {
	for _, r := range region.GetReplicas() {
		if _, silent := d.repairScan.silentNodes[metasrv.NodeID(r.GetNodeId())]; !silent || found[r.GetNodeId()] {
			continue
		}
		if leader := observed.Replica(region, region.GetLeaderReplicaId()); leader != nil && obs.IsReplicaAvailable(region, leader) {
			found[r.GetNodeId()] = true
		}
	}
}
