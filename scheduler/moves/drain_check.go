package moves

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/placement"
)

const (
	// drainCheckTTL is the shortest time for which the result of DrainObstacle is reused.
	drainCheckTTL = time.Second
	// drainCheckWait is how long DrainObstacle waits for a new result.
	drainCheckWait = 100 * time.Millisecond
	// maxDrainProbes is the number of regions for which DrainObstacle looks for a target.
	maxDrainProbes = 64
)

// drainChecks caches the results of DrainObstacle.
type drainChecks struct {
	running singleflight.Group
	mu      sync.Mutex
	byNode  map[metasrv.NodeID]drainCheck
}

type drainCheck struct {
	obstacle  string
	expiresAt time.Time
}

func (c *drainChecks) latest(node metasrv.NodeID) drainCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byNode[node]
}

// DrainObstacle returns why the other datanodes can't take all replicas of node, or "" if no reason
// is known. A slow check continues in the background, and the previous result counts meanwhile. It
// is safe for concurrent use.
func (d *Loop) DrainObstacle(node metasrv.NodeID) string {
	checks := &d.drainChecks
	if !time.Now().Before(checks.latest(node).expiresAt) {
		select {
		case <-checks.running.DoChan(node.String(), func() (any, error) { return nil, d.refreshDrainCheck(node) }):
		case <-time.After(drainCheckWait):
		}
	}
	return checks.latest(node).obstacle
}

// LacksTarget reports whether no datanode can take a new replica of a region. leaves is the node
// whose replica the new one replaces, or 0. It is safe for concurrent use.
func (d *Loop) LacksTarget(id metasrv.RegionID, leaves metasrv.NodeID) bool {
	obs := d.observe(d.Context(), d.View(), nil)
	region, err := obs.Region(id)
	if region != nil {
		_, err = obs.chooseTarget(region, scheduler.AddReplicaRequest{Leaves: leaves}, nil)
	}
	return isLackOfNodes(err)
}

func (d *Loop) refreshDrainCheck(node metasrv.NodeID) error {
	began, check := time.Now(), drainCheck{}
	err := d.checkCapacityForDrain(d.Context(), node)
	if isLackOfNodes(err) {
		check.obstacle = err.Error()
	}
	check.expiresAt = began.Add(max(drainCheckTTL, rescanPauseFactor*time.Since(began)))
	d.drainChecks.mu.Lock()
	defer d.drainChecks.mu.Unlock()
	d.drainChecks.byNode[node] = check
	return err
}

// drainCeiling returns how far the move of region away from node may fill its target. The drain of
// a node that is down is a repair.
func (s *clusterSnapshot) drainCeiling(region *storagepb.RegionRecord, node metasrv.NodeID) placement.Ceiling {
	if !s.Node(node).Down {
		return placement.Ceiling{}
	}
	route, _ := s.Route(metasrv.RegionID(region.RegionId).Table()) // chooseTarget returns the error
	ceilings := repair.Ceilings(s.isUrgent(route, region))
	return ceilings[len(ceilings)-1]
}

// checkCapacityForDrain looks for a target for one region of each kind on node, and compares the
// size of all its regions with the free disk space.
func (d *Loop) checkCapacityForDrain(ctx context.Context, node metasrv.NodeID) error {
	index, err := d.Placed.Index(ctx)
	if err != nil {
		return err
	}
	obs, route := d.observe(ctx, index.View, nil), &storagepb.RouteRecord{}
	probed, bytes, maxDiskRatio := map[string]bool{}, uint64(0), 0.0
	for stored, err := range index.RoutesOnNodes([]metasrv.NodeID{node}) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return err
		}
		rules, _ := obs.Rules(stored.Table) // chooseTarget returns the error
		tableKind := fmt.Sprint(route.RequiredAbilities, route.SharedStoreId, scheduler.FormatLabelRules(rules))
		for _, region := range route.Regions {
			if observed.ReplicaOn(region, uint64(node)) == nil || procedure.OfRegion(obs.View, metasrv.RegionID(region.RegionId)) != 0 {
				continue
			}
			size := regionBytes(obs.Cluster, region)
			if !router.IsShared(route) {
				bytes += size
			}
			if kind := fmt.Sprint(tableKind, obs.countLiveNodes(region), bits.Len64(size>>30)); !probed[kind] && len(probed) < maxDrainProbes {
				request := scheduler.AddReplicaRequest{Leaves: node, Ceiling: obs.drainCeiling(region, node)}
				probed[kind], maxDiskRatio = true, max(maxDiskRatio, cmp.Or(request.Ceiling.Disk, placement.DiskFullRatio))
				if _, err := obs.chooseTarget(region, request, nil); err != nil {
					return fmt.Errorf("region %s: %w", metasrv.RegionID(region.RegionId), err)
				}
			}
		}
	}
	return obs.checkFreeDiskSpace(bytes, maxDiskRatio, node)
}

// countLiveNodes returns the number of region's replicas on nodes that can get replicas.
func (s *clusterSnapshot) countLiveNodes(region *storagepb.RegionRecord) (count int) {
	for _, r := range region.Replicas {
		if n := s.Node(metasrv.NodeID(r.NodeId)); n.Live && !n.Draining {
			count++
		}
	}
	return count
}

// checkFreeDiskSpace returns ErrTooFewDatanodes if the other datanodes are known to lack the space.
func (s *clusterSnapshot) checkFreeDiskSpace(needed uint64, maxDiskRatio float64, except metasrv.NodeID) error {
	nodes, err := s.nodeLoads(nil, nil)
	free := 0.0
	for i := range nodes {
		switch n := nodes[i].ToPlacementNode(); {
		case nodes[i].State == metasrvpb.NodeState_NODE_STATE_UNKNOWN:
			return nil
		case nodes[i].ID == except || !n.Available:
		case n.Disk == 0:
			return nil
		default:
			free += max(0, maxDiskRatio*n.Disk-n.DiskUsed)
		}
	}
	if err == nil && float64(needed) > free {
		return metasrv.ErrTooFewDatanodes.With("its replicas have %.1f GB, but the other datanodes have only %.1f GB free", float64(needed)/1e9, free/1e9)
	}
	return err
}
