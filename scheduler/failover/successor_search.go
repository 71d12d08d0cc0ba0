package failover

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// successorCacheTTL is how long the results of canFailOver are cached. It may have to read all
// regions that the silent nodes lead.
const successorCacheTTL = 5 * time.Second

// successorCache caches the results of canFailOver. All results expire together, so one search
// renews them.
type successorCache struct {
	nodes map[metasrv.NodeID]bool
	until time.Time
}

// canFailOver reports whether another node could lead one of the regions that this node leads.
func (f *Loop) canFailOver(s *successorSearch, node metasrv.NodeID) bool {
	if !f.led.leads(node) {
		return false
	}
	if !s.planner.Now.Before(f.successorCache.until) {
		f.successorCache.nodes, s.cacheExpired = map[metasrv.NodeID]bool{}, true
	}
	if known, is := f.successorCache.nodes[node]; is {
		return known
	}
	found, err := s.hasSuccessor(node, f.led.tables(node))
	if err != nil {
		f.Log.Error("the regions of a silent node could not be checked", "node_id", uint64(node), "error", err)
		found = true
	}
	f.successorCache.nodes[node] = found
	if s.cacheExpired {
		// The period begins after the search, so a slow search leaves time for elections.
		f.successorCache.until = time.Now().Add(successorCacheTTL)
	}
	return found
}

// successorSearch finds the nodes whose regions could fail over. A search lasts for one round. It
// reads each table at most once, because many silent nodes may share a table.
type successorSearch struct {
	planner *planner
	// cacheExpired says that the cache has expired in this round.
	cacheExpired bool
	// cluster is the planner's observation, with the registrations and failures of the nodes at the
	// start of the search. It is nil before the first table is read.
	cluster *observed.Cluster
	read    map[metasrv.TableID]bool
	// replaceable has the leaders of the regions that could fail over, in the tables read so far.
	replaceable map[metasrv.NodeID]bool
	// route is reused for each table.
	route storagepb.RouteRecord
}

// hasSuccessor reports whether another node could lead a region of a node. tables has the tables in
// which the node leads regions.
func (s *successorSearch) hasSuccessor(node metasrv.NodeID, tables []metasrv.TableID) (bool, error) {
	if s.cluster == nil {
		s.cluster = s.planner.With(s.planner.View)
		s.cluster.Remember()
		s.read, s.replaceable = map[metasrv.TableID]bool{}, map[metasrv.NodeID]bool{}
	}
	for _, table := range tables {
		if s.replaceable[node] {
			break
		}
		if s.read[table] {
			continue
		}
		if err := s.readTable(table); err != nil {
			return false, err
		}
		s.read[table] = true
	}
	return s.replaceable[node], nil
}

// readTable marks a node as replaceable if one of its regions in a table could fail over.
func (s *successorSearch) readTable(table metasrv.TableID) error {
	stored := router.StoredRoute{Table: table, Value: router.PublicRoute(s.cluster.View, table)}
	if stored.Value == nil {
		return nil
	}
	if err := stored.Decode(&s.route); err != nil {
		return err
	}
	for _, region := range s.route.GetRegions() {
		leader := observed.LeaderNode(region)
		if !s.replaceable[leader] && len(router.Succeed(&s.route, region, s.cluster.ElectionCondition(region)).Candidates) > 0 {
			s.replaceable[leader] = true
		}
	}
	return nil
}
