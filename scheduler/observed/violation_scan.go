package observed

import (
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// violationScan is the state of one scan for regions that violate their placement rules.
type violationScan struct {
	nodes         []scheduler.NodeLoad
	nodeIndexByID map[uint64]int
	cluster       *placement.Cluster
	violations    []RuleViolation
	// route and region are scratch space, reused to avoid allocations.
	route  storagepb.RouteRecord
	region placement.Region
}

func (s *violationScan) addTable(name metasrv.TableName, stored router.StoredRoute) error {
	if err := stored.Decode(&s.route); err != nil {
		return err
	}
	s.region.Abilities, s.region.SharedStore = router.RequiredAbilities(&s.route), metasrv.StoreID(s.route.SharedStoreId)
	// Within a table, UnsatisfiableReason's result depends only on the rule and the replica count.
	// Record the count last checked for each rule, to skip repeated calls.
	checked := make([]int, len(s.violations))
	for _, region := range s.route.GetRegions() {
		if !s.loadReplicas(region) {
			continue
		}
		for _, rule := range s.region.Rules {
			violated := s.cluster.RuleViolations(&s.region, rule)
			if violated == 0 || violated == placement.LeaderRules && s.isLeaderUnavailable(region, rule) {
				continue
			}
			v, replicas := &s.violations[rule], len(s.region.Replicas)
			if v.Regions++; v.Obstacle != "" || checked[rule] == replicas {
				continue
			}
			checked[rule], v.Obstacle = replicas, s.cluster.UnsatisfiableReason(&s.region, rule)
			if v.Regions == 1 || v.Obstacle != "" {
				v.Region, v.Table = metasrv.RegionID(region.GetRegionId()), name
			}
		}
	}
	return nil
}

// loadReplicas fills s.region.Replicas with the node indexes of region's replicas, leader first. It
// returns false if any of the nodes isn't registered.
func (s *violationScan) loadReplicas(region *storagepb.RegionRecord) bool {
	replicas := s.region.Replicas[:0]
	for _, r := range region.GetReplicas() {
		i, registered := s.nodeIndexByID[r.GetNodeId()]
		if !registered {
			return false
		}
		if replicas = append(replicas, i); r.GetReplicaId() == region.GetLeaderReplicaId() {
			replicas[0], replicas[len(replicas)-1] = i, replicas[0]
		}
	}
	s.region.Replicas = replicas
	return true
}

// isLeaderUnavailable reports whether a failure explains region's violation of a leader rule. That
// is the case if region has no leader, or if all replicas that match the rule are on unresponsive
// nodes.
func (s *violationScan) isLeaderUnavailable(region *storagepb.RegionRecord, rule int) bool {
	fits := func(i int) bool { return s.cluster.NodeMatchesRule(rule, i) }
	serves := func(i int) bool { return fits(i) && s.nodes[i].State == metasrvpb.NodeState_NODE_STATE_LIVE }
	return region.GetLeaderReplicaId() == 0 || slices.ContainsFunc(s.region.Replicas, fits) && !slices.ContainsFunc(s.region.Replicas, serves)
}
