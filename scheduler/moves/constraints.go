package moves

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// placementChecker holds what is needed to check placement changes of one region: the region, the
// nodes and the rules.
type placementChecker struct {
	*placement.Cluster
	region placement.Region
	nodes  []scheduler.NodeLoad
	rules  []placement.Rule
}

// newPlacementChecker returns a placement checker for region. It treats a node's reserved
// throughput as its usage, because the rates in a single heartbeat are too noisy.
func (s *clusterSnapshot) newPlacementChecker(region *storagepb.RegionRecord) (c placementChecker, err error) {
	if c.nodes, err = s.nodeLoads(region, nil); err != nil {
		return c, err
	}
	if c.rules, err = s.Rules(metasrv.RegionID(region.RegionId).Table()); err != nil {
		return c, err
	}
	reserved, err := s.reservedThroughputPerReplica(region)
	if err != nil {
		return c, err
	}
	c.Cluster, c.region = scheduler.NewPlacementCluster(c.nodes, c.rules)
	c.region.Abilities, c.region.SharedStore = s.RequiredAbilities(region), s.SharedStore(region)
	for i := range c.Nodes {
		c.Nodes[i].Used = c.Nodes[i].Reserved
	}
	c.region.Size, c.region.Reserved = float64(regionBytes(s.Cluster, region)), placement.Throughput{RCUs: float64(reserved.RCUs), WCUs: float64(reserved.WCUs)}
	for _, r := range region.Replicas {
		switch i := c.nodeIndex(r.NodeId); {
		case i < 0:
		case metasrv.NodeID(r.NodeId) == observed.LeaderNode(region):
			c.region.Replicas = slices.Insert(c.region.Replicas, 0, i)
		default:
			c.region.Replicas = append(c.region.Replicas, i)
		}
	}
	return c, nil
}

// nodeIndex returns the index of the given node in c.nodes, or -1.
func (c *placementChecker) nodeIndex(node uint64) int {
	return slices.IndexFunc(c.nodes, func(n scheduler.NodeLoad) bool { return uint64(n.ID) == node })
}

// check returns the constraints that a new replica on node would violate or fix. replacedNode hosts
// the replica being replaced, or is 0. If isTransfer is true, it checks a leader transfer to node
// instead.
func (c *placementChecker) check(replacedNode, node uint64, isTransfer bool) (placement.ChangeEffect, error) {
	from, to := c.nodeIndex(replacedNode), c.nodeIndex(node)
	switch {
	case to < 0:
		return placement.ChangeEffect{}, metasrv.ErrNodeNotFound.With("node %d is not a registered datanode that keeps leases", node)
	case isTransfer:
		return c.Check(&c.region, placement.TransferLeader(to)), nil
	case from < 0:
		return c.Check(&c.region, placement.AddReplica(to)), nil
	}
	return c.Check(&c.region, placement.MoveReplica(from, to)), nil
}

// checkRequestedNode returns an error if disk space or a placement rule forbids a replica of region
// on the node that an operator requested.
func (s *clusterSnapshot) checkRequestedNode(region *storagepb.RegionRecord, replacedNode, node uint64) error {
	c, err := s.newPlacementChecker(region)
	if err != nil {
		return err
	}
	effect, err := c.check(replacedNode, node, false)
	switch {
	case err != nil:
		return err
	case effect.Violates.HasAny(placement.Abilities):
		return s.checkAbilities(region, node)
	case effect.Violates.HasAny(placement.DiskSpace):
		return metasrv.ErrTooFewDatanodes.With("node %d can't take a replica of region %s: %s", node, metasrv.RegionID(region.RegionId), placement.DiskSpace)
	case effect.Violates.HasAny(placement.LabelRules):
		return metasrv.ErrTooFewDatanodes.With("node %d can't take a replica of region %s: it is forbidden by %s",
			node, metasrv.RegionID(region.RegionId), scheduler.FormatLabelRules(c.rules))
	}
	return nil
}

// checkAbilities returns ErrNodeLacksAbility if node lacks an ability that region requires.
func (s *clusterSnapshot) checkAbilities(region *storagepb.RegionRecord, node uint64) error {
	route, err := s.Route(metasrv.RegionID(region.RegionId).Table())
	if err != nil {
		return err
	}
	return router.CheckNodeAbilities(s.View, metasrv.NodeID(node), route)
}
