package failover

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// givesPeriod is how long the result of gives is cached. gives may have to read all regions that a
// node leads.
const givesPeriod = 5 * time.Second

// given is a cached result of gives.
type given struct {
	until time.Time
	gives bool
}

// gives reports whether another node could lead one of the regions that this node leads.
func (f *Loop) gives(s *giverSearch, node metasrv.NodeID) bool {
	if !f.led.leads(node) {
		return false
	}
	if known, is := f.given[node]; is && s.planner.Now.Before(known.until) {
		return known.gives
	}
	found, err := s.finds(node, f.led.tables(node))
	if err != nil {
		f.Log.Error("the regions of a silent node could not be looked at", "node_id", uint64(node), "error", err)
		found = true
	}
	// All results of a search end together, so that one search renews them.
	f.given[node] = given{s.planner.Now.Add(givesPeriod), found}
	return found
}

// giverSearch finds the nodes that lead a region that another node could lead. It lasts for one
// round, and reads each table at most once, because many silent nodes may share a table.
type giverSearch struct {
	planner *planner
	// cluster caches the nodes of the planner. It is nil before the first table is read.
	cluster *observed.Cluster
	read    map[metasrv.TableID]bool
	givers  map[metasrv.NodeID]bool
	// route is reused for each table.
	route storagepb.RouteRecord
}

// finds reports whether a node is a giver. tables has the tables in which the node leads regions.
func (s *giverSearch) finds(node metasrv.NodeID, tables []metasrv.TableID) (bool, error) {
	if s.cluster == nil {
		s.cluster = s.planner.With(s.planner.View)
		s.cluster.Remember()
		s.read, s.givers = map[metasrv.TableID]bool{}, map[metasrv.NodeID]bool{}
	}
	for _, table := range tables {
		if s.givers[node] {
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
	return s.givers[node], nil
}

// readTable adds the givers among the region leaders of a table.
func (s *giverSearch) readTable(table metasrv.TableID) error {
	stored := router.StoredRoute{Table: table, Value: router.PublicRoute(s.cluster.View, table)}
	if stored.Value == nil {
		return nil
	}
	if err := stored.Decode(&s.route); err != nil {
		return err
	}
	for _, region := range s.route.GetRegions() {
		leader := observed.LeaderNode(region)
		if !s.givers[leader] && len(router.Succeed(&s.route, region, s.cluster.ElectionCondition(region)).Candidates) > 0 {
			s.givers[leader] = true
		}
	}
	return nil
}
