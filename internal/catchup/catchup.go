// Package catchup decides whether a restarted datanode has caught up. It looks only at what the
// node can get from running nodes, so that datanodes can start one after the other.
package catchup

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// maxCounted is the number of waiting regions at which a scan ends.
const maxCounted = 100

type check struct {
	cluster *observed.Cluster
	node    heartbeat.NodeStatus
	// unconfirmed has the regions whose leaders have not reached the node's process.
	unconfirmed map[uint64]bool
	// probing has the nodes whose leaders contact a restarted follower even in an idle region.
	probing map[metasrv.NodeID]bool
	// massFailure is true if repairs wait for other datanodes, which may wait for this node.
	massFailure bool
	yield       func() error
}

// Check returns the response to req, without a header. It calls yield before each table, and ends
// at its first error.
func Check(
	c *observed.Cluster, index *observed.Index, halt control.Halt, req *metasrvpb.CheckCatchUpRequest, yield func() error,
) (*metasrvpb.CheckCatchUpResponse, error) {
	k := &check{cluster: c, unconfirmed: map[uint64]bool{}, probing: map[metasrv.NodeID]bool{}, massFailure: halt.Kind == control.HaltStorm, yield: yield}
	nodes, err := c.Nodes()
	if err != nil {
		return nil, err
	}
	c.CacheNodes()
	for _, n := range nodes {
		k.probing[n.ID] = len(n.Record.GetInfo().GetAbilities()) > 0
		if uint64(n.ID) == req.GetNodeId() {
			k.node = n
		}
	}
	for _, region := range req.GetUnconfirmedRegionIds() {
		k.unconfirmed[region] = true
	}
	resp := &metasrvpb.CheckCatchUpResponse{}
	switch {
	case k.node.Record == nil, req.Incarnation != nil && req.GetIncarnation() != k.node.Record.GetIncarnation():
		resp.Reason = fmt.Sprintf("metasrv has not registered this process as node %d: see the node's log", req.GetNodeId())
	case !k.node.Connected || !k.node.Reported:
		resp.Reason = fmt.Sprintf("the metasrv leader gets no reports from node %d", k.node.ID)
	case halt.Kind != control.HaltQuarantine && k.keepsLeases(k.node.ID):
		resp.Reason, err = k.scan(index.RoutesOnNodes([]metasrv.NodeID{k.node.ID}), k.whyBehind)
		if err == nil && resp.Reason == "" && k.mayBeRefilled() {
			resp.Reason, err = k.scan(index.PossiblyUnhealthyRoutes(c, 0), k.whyExpected)
			resp.Tentative = resp.Reason != ""
		}
	}
	return resp, err
}

// scan describes the regions for which why returns a reason. It returns "" if there are none.
func (k *check) scan(routes iter.Seq2[router.StoredRoute, error], why func(*storagepb.RouteRecord, *storagepb.RegionRecord) string) (string, error) {
	route, first, count := &storagepb.RouteRecord{}, "", 0
	for stored, err := range routes {
		if err = cmp.Or(err, k.yield()); err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return "", err
		}
		for _, region := range route.Regions {
			if reason := why(route, region); reason != "" {
				if count++; count == 1 {
					first = fmt.Sprintf("region %s: %s", metasrv.RegionID(region.RegionId), reason)
				}
			}
		}
		if count >= maxCounted {
			break
		}
	}
	if count > 1 {
		return fmt.Sprintf("at least %d replicas have not caught up, such as in %s", count, first), nil
	}
	return first, nil
}

// whyBehind returns what the node's replica of region waits for, or "".
func (k *check) whyBehind(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	c, own, leader := k.cluster, observed.ReplicaOn(region, uint64(k.node.ID)), observed.LeaderNode(region)
	if own == nil || !k.hasSource(region) {
		return ""
	}
	switch missing := observed.IsMissing(c.Condition(own)); {
	case missing && k.massFailure:
	case c.IsBlocked(own):
		return c.WhyBlocked(own)
	case own.Learner:
		// The node never had the replicas that a move or a new node's share of a repair brings.
		if k.mayBeRefilled() && router.CountInSync(region) < route.Replicas {
			return fmt.Sprintf("the replica is being copied from node %d", leader)
		}
	case missing:
		return "the replica is missing on this disk, and has not been rebuilt yet"
	case !own.CountsAsInSync():
		return fmt.Sprintf("the replica is not in sync with its leader on node %d", leader)
	case leader == k.node.ID:
		if !c.HasActiveLeader(region) {
			return "the replica has not started to lead"
		}
	case k.unconfirmed[region.RegionId] && k.probing[leader]:
		return fmt.Sprintf("its leader on node %d has not reached this process at %s", leader, k.node.Record.GetPeer().GetAddr())
	}
	return ""
}

// whyExpected returns a reason if a repair may soon give the node a replica of region. A repair
// removes a lost replica before it adds the new one.
func (k *check) whyExpected(route *storagepb.RouteRecord, region *storagepb.RegionRecord) string {
	if len(region.Replicas) < int(route.Replicas) && observed.ReplicaOn(region, uint64(k.node.ID)) == nil && k.hasSource(region) {
		return "a lost replica has not been rebuilt yet"
	}
	return ""
}

// hasSource reports whether region has a leader to catch up from. If the node itself is the
// leader, each in-sync replica counts, because it takes over if the node's replica is lost.
func (k *check) hasSource(region *storagepb.RegionRecord) bool {
	c, leader := k.cluster, observed.LeaderNode(region)
	if leader == k.node.ID {
		return !c.AwaitsBuild(region) &&
			slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool { return r.InSync && c.Condition(r).MayLead() })
	}
	return k.keepsLeases(leader) && c.HasCopySource(region) && !c.LeaderFault(region).BlocksRequests()
}

// mayBeRefilled reports whether the node has once lost its disk, and can get replicas now.
func (k *check) mayBeRefilled() bool {
	lostDisk := k.node.Record.GetStorageGeneration() > 0 && k.node.Record.GetInfo().GetSharedStoreId() == 0
	return lostDisk && k.node.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED && !k.massFailure
}

func (k *check) keepsLeases(node metasrv.NodeID) bool {
	registration, _ := k.cluster.Registration(node)
	return registration.KeepsLeases
}
