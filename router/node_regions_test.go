package router_test

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// The index must give the same results as a scan, also before it has heard of a change. A change
// concerns only the nodes of its region.
func TestIndexedRules(t *testing.T) {
	c, indexed := newCluster(t), router.NewIndexedRules()
	table := c.public("t", 300, 1, 2, 3)
	id := metasrv.TableID(table.Table.Id)
	reports := map[metasrv.NodeID][]heartbeat.RegionReport{1: c.exactReport(1), 2: c.exactReport(2)[5:], 3: c.exactReport(1), 4: nil}
	for _, region := range table.Route.Regions[297:] {
		before := c.View().Revision()
		c.change(to(region, &storagepb.AddReplica{NodeId: 4, Incarnation: c.incarnation(4)}))
		for node, report := range reports {
			reporter := heartbeat.Reporter{Node: node, KeepsLeases: true}
			got, err := indexed.Agree(c.View(), reporter, id, report)
			want, _ := router.Rules{}.Agree(c.View(), reporter, id, report)
			if err != nil || told(got) != told(want) || !slices.Equal(got.Standings, want.Standings) || !slices.Equal(got.Absent, want.Absent) {
				t.Errorf("node %d is told %q, %v; want %q", node, told(got), err, told(want))
			}
		}
		revisions, err := c.Read(t.Context(), before+1)
		if err != nil {
			t.Fatal(err)
		}
		var got []metasrv.NodeID
		want := []metasrv.NodeID{4, metasrv.NodeID(region.Replicas[0].NodeId), metasrv.NodeID(region.Replicas[1].NodeId)}
		slices.Sort(want)
		err = router.NewIndexedRules().Concerns(c.View, revisions[0].Changes, func(_ metasrv.TableID, nodes []metasrv.NodeID) { got = append(got, nodes...) })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("the change concerns %v, %v; want %v", got, err, want)
		}
	}
}
