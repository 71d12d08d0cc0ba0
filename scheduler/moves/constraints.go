package moves

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// constraints holds what is needed to check placement changes of one region: the region, the nodes
// and the rules.
type constraints struct {
	*placement.Cluster
	region placement.Region
	nodes  []scheduler.NodeLoad
	rules  []placement.Rule
}

// constraints returns a placement checker for region. It treats a node's reserved throughput as its
// usage, because the rates in a single heartbeat are too noisy.
func (s *observation) constraints(region *storagepb.RegionRecord) (c constraints, err error) {
	if c.nodes, err = s.loads(region, nil); err != nil {
		return c, err
	}
	if c.rules, err = s.Rules(metasrv.RegionID(region.RegionId).Table()); err != nil {
		return c, err
	}
	reserved, err := s.reserved(region)
	if err != nil {
		return c, err
	}
	c.Cluster, c.region = scheduler.Constraints(c.nodes, c.rules)
	for i := range c.Nodes {
		c.Nodes[i].Used = c.Nodes[i].Reserved
	}
	c.region.Size, c.region.Reserved = float64(s.size(region)), placement.Throughput{RCUs: float64(reserved.RCUs), WCUs: float64(reserved.WCUs)}
	for _, r := range region.Replicas {
		switch i := c.position(r.NodeId); {
		case i < 0:
		case metasrv.NodeID(r.NodeId) == observed.LeaderNode(region):
			c.region.Replicas = slices.Insert(c.region.Replicas, 0, i)
		default:
			c.region.Replicas = append(c.region.Replicas, i)
		}
	}
	return c, nil
}

// position returns the index of the given node in c.nodes, or -1.
func (c *constraints) position(node uint64) int {
	return slices.IndexFunc(c.nodes, func(n scheduler.NodeLoad) bool { return uint64(n.ID) == node })
}

// check returns the constraints that a new replica on node would violate or fix. replacedNode hosts
// the replica being replaced, or is 0. If isTransfer is true, it checks a leader transfer to node
// instead.
func (c *constraints) check(leaves, node uint64, leads bool) (placement.Effect, error) {
	from, to := c.position(leaves), c.position(node)
	switch {
	case to < 0:
		return placement.Effect{}, metasrv.ErrNodeNotFound.With("node %d is not a registered datanode that keeps leases", node)
	case leads:
		return c.Check(&c.region, placement.Lead(to)), nil
	case from < 0:
		return c.Check(&c.region, placement.Add(to)), nil
	}
	return c.Check(&c.region, placement.Move(from, to)), nil
}

// checkRequestedNode returns an error if disk space or a placement rule forbids a replica of region
// on the node that an operator requested.
func (s *observation) checkRequestedNode(region *storagepb.RegionRecord, leaves, node uint64) error {
	c, err := s.constraints(region)
	if err != nil {
		return err
	}
	effect, err := c.check(leaves, node, false)
	switch {
	case err != nil:
		return err
	case effect.Violates.Has(placement.DiskSpace):
		return metasrv.ErrTooFewDatanodes.With("node %d can't take a replica of region %s: %s", node, metasrv.RegionID(region.RegionId), placement.DiskSpace)
	case effect.Violates.Has(placement.LabelRules):
		return metasrv.ErrTooFewDatanodes.With("node %d can't take a replica of region %s: it is forbidden by %s",
			node, metasrv.RegionID(region.RegionId), scheduler.NameRules(c.rules))
	}
	return nil
}
