package failover

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// successorCacheTTL is how long the results of canFailOver are cached. Computing them may require
// reading every region led by a silent node.
const successorCacheTTL = 5 * time.Second

// successorCache caches the results of canFailOver. All results expire together, so one search
// renews them.
type successorCache struct {
	nodes     map[metasrv.NodeID]bool
	expiresAt time.Time
}

// canFailOver reports whether any region led by the given node has another replica that could take
// over.
func (f *Loop) canFailOver(s *successorSearch, node metasrv.NodeID) bool {
	if !f.leaderIndex.leadsAnyRegion(node) {
		return false
	}
	if !s.planner.Now.Before(f.successorCache.expiresAt) {
		f.successorCache.nodes, s.cacheExpired = map[metasrv.NodeID]bool{}, true
	}
	if known, is := f.successorCache.nodes[node]; is {
		return known
	}
	found, err := s.hasSuccessor(node, f.leaderIndex.tablesLedBy(node))
	if err != nil {
		f.Log.Error("the regions of a silent node could not be checked", "node_id", uint64(node), "error", err)
		found = true
	}
	f.successorCache.nodes[node] = found
	if s.cacheExpired {
		// Start the TTL after the search, so that slow searches can't run back to back and starve
		// elections.
		f.successorCache.expiresAt = time.Now().Add(successorCacheTTL)
	}
	return found
}

// successorSearch finds the nodes whose regions could fail over. A search lasts for one round. It
// reads each table at most once, because many silent nodes may share a table.
type successorSearch struct {
	planner *planner
	// cacheExpired reports that Loop.successorCache expired in this round, so its TTL must be
	// restarted.
	cacheExpired bool
	// cluster is a copy of the planner's observation, with node registrations and failures cached
	// at the start of the search. It is nil before the first table is read.
	cluster       *observed.Cluster
	visitedTables map[metasrv.TableID]bool
	// replaceable is the set of nodes found so far to lead a region that could fail over.
	replaceable map[metasrv.NodeID]bool
	// route is a decoding buffer, reused for each table.
	route storagepb.RouteRecord
}

// hasSuccessor reports whether any region led by node has another replica that could take over.
// tables lists the tables in which node leads regions.
func (s *successorSearch) hasSuccessor(node metasrv.NodeID, tables []metasrv.TableID) (bool, error) {
	if s.cluster == nil {
		s.cluster = s.planner.With(s.planner.View)
		s.cluster.CacheNodes()
		s.visitedTables, s.replaceable = map[metasrv.TableID]bool{}, map[metasrv.NodeID]bool{}
	}
	for _, table := range tables {
		if s.replaceable[node] {
			break
		}
		if s.visitedTables[table] {
			continue
		}
		if err := s.readTable(table); err != nil {
			return false, err
		}
		s.visitedTables[table] = true
	}
	return s.replaceable[node], nil
}

// readTable adds to s.replaceable the leader node of each region in table that could fail over.
func (s *successorSearch) readTable(table metasrv.TableID) error {
	stored := router.StoredRoute{Table: table, Value: router.MaintainedRoute(s.cluster.View, table)}
	if stored.Value == nil {
		return nil
	}
	if err := stored.Decode(&s.route); err != nil {
		return err
	}
	for _, region := range s.route.GetRegions() {
		leader := observed.LeaderNode(region)
		if len(region.GetReplicas()) > 1 && !s.replaceable[leader] && len(router.Successors(&s.route, region, s.cluster.ElectionCondition(region)).Candidates) > 0 {
			s.replaceable[leader] = true
		}
	}
	return nil
}
