package observed

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// Lists of problems skip the tables that are well. So no table with a problem may count as well.
func TestOnlyTablesWithoutProblemsAreWell(t *testing.T) {
	type route = storagepb.RouteRecord
	for name, change := range map[string]func(*Cluster, *route){
		"":                 func(*Cluster, *route) {},
		"no leader":        func(_ *Cluster, r *route) { r.Regions[0].LeaderReplicaId = 0 },
		"handed over":      func(_ *Cluster, r *route) { r.Regions[0].Demoting = true },
		"not in sync":      func(_ *Cluster, r *route) { r.Regions[0].Replicas[1].InSync = false },
		"short":            func(_ *Cluster, r *route) { r.Replicas = 3 },
		"node is removed":  func(c *Cluster, _ *route) { delete(c.known, 2) },
		"node has failed":  func(c *Cluster, _ *route) { c.known[2].failed = true },
		"absent":           func(c *Cluster, _ *route) { c.Absent[8] = heartbeat.NodeAbsence{Node: 2} },
		"can't lead":       func(c *Cluster, _ *route) { c.Unable[7] = heartbeat.UnledRegion{Node: 1} },
		"leader is silent": func(c *Cluster, _ *route) { c.Now = c.Now.Add(time.Hour) },
	} {
		now := time.Now()
		tracker, err := heartbeat.NewTracker(heartbeat.DefaultConfig(), 1, now)
		if err != nil {
			t.Fatal(err)
		}
		c := New(clustertest.New(t).View(), tracker, nil, now)
		if _, err := c.Nodes(); err != nil {
			t.Fatal(err)
		}
		live := func() *knownNode {
			return &knownNode{state: metasrvpb.NodeState_NODE_STATE_LIVE, registration: metasrv.Registration{KeepsLeases: true}}
		}
		c.known = map[metasrv.NodeID]*knownNode{1: live(), 2: live()}
		r := &route{Replicas: 2, Regions: []*storagepb.RegionRecord{{
			RegionId: 1, LeaderReplicaId: 7,
			Replicas: []*storagepb.ReplicaRecord{{ReplicaId: 7, NodeId: 1, InSync: true}, {ReplicaId: 8, NodeId: 2, InSync: true}},
		}}}
		change(c, r)
		value, err := proto.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if fewest, well := c.Well().Table(router.StoredRoute{Value: value}); well != (name == "") || well && fewest != 2 {
			t.Errorf("%q: well is %t, with %d replicas", name, well, fewest)
		}
	}
}
