package observed

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// The count that follows the changes must equal a count of all routes. This must hold even after
// more changes than the feed remembers.
func TestCounterFollowsTheChanges(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	c.Register(2)
	counter := NewCounter(c)
	check := func(when string) {
		t.Helper()
		got, err := counter.At(t.Context(), c.View())
		if err != nil {
			t.Fatal(err)
		}
		want, err := CountAll(c.View())
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v, %v", when, got, want, err)
		}
	}
	check("without tables")
	c.CreateTable("one", 2, 1, 2)
	check("with a table")
	c.CreateTable("two", 3, 2, 1)
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName("one")})
	check("with a table that is being dropped")

	counter.revision = 0 // as after a snapshot, for which the feed has no revisions
	counter.source = compacted{c}
	check("after a gap in the changes")
}

// The first count must be of the current state, even if the caller has an older view.
func TestFirstCountIsOfTheCurrentState(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	before := c.View()
	c.CreateTable("one", 1, 1)
	got, err := NewCounter(c).At(t.Context(), before)
	if want := (Counts{1: {Replicas: 1, Leaders: 1}}); err != nil || !maps.Equal(got, want) {
		t.Errorf("%v, %v, want %v", got, err, want)
	}
}

// A node whose last replica is gone must not be in the count. Nodes without replicas can be
// forgotten.
func TestNodeWithoutReplicasIsNotCounted(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	id := c.CreateTable("one", 2, 1)
	all, err := countAll(c.View())
	if err != nil || len(all.byNode) != 1 {
		t.Fatalf("%v, %v; want node 1", all.byNode, err)
	}
	route := router.Stored(c.View(), id)
	if err := errors.Join(all.byNode.add(route.Value, -1), all.summaries.remove(route)); err != nil {
		t.Fatal(err)
	}
	if len(all.byNode)+all.summaries.tables.Len()+len(all.summaries.nodes) != 0 {
		t.Errorf("%v, %v; want no node and no table", all.byNode, all.summaries)
	}
}

type compacted struct{ Source }

func (compacted) Read(context.Context, uint64) ([]state.Revision, error) {
	return nil, metasrv.ErrCompacted
}

// Each replica must reserve its region's part, also after a change of the table or of its replicas.
func TestReservedThroughput(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	c.Register(2)
	counter := NewCounter(c)
	id := c.CreateTable("one", 3, 1, 2)
	c.CreateTable("two", 1, 1)
	reserve := func(version uint64, options map[string]string) {
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE, &storagepb.AlterTable{
			TableId: uint64(id), ExpectedSchemaVersion: version,
			Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "host"}}, Options: options},
		})
	}
	check := func(when string, want catalog.Throughput) {
		t.Helper()
		got, err := counter.At(t.Context(), c.View())
		if err != nil || got[1].Reserved != want || got[2].Reserved != want {
			t.Errorf("%s: %+v, %v, want %+v on each node", when, got, err, want)
		}
		if all, err := CountAll(c.View()); err != nil || !maps.Equal(got, all) {
			t.Errorf("%s: %v, want %v, %v", when, got, all, err)
		}
	}
	check("without options", catalog.Throughput{})
	reserve(1, map[string]string{"rcu_per_second": "100", "wcu_per_second": "30"})
	check("with options", catalog.Throughput{RCUs: 3 * 34, WCUs: 3 * 10})
	reserve(2, map[string]string{"rcu_per_second": "30"})
	check("with less", catalog.Throughput{RCUs: 30})

	c.Register(3)
	current, _ := heartbeat.Registration(c.View(), 3)
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{{
		RegionId: uint64(clustertest.RegionID(id, 1)), LeaderEpoch: 1, ConfVersion: 1,
		Change: &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{NodeId: 3, Incarnation: uint64(current.Incarnation)}},
	}}})
	check("with a replica on another node", catalog.Throughput{RCUs: 30})
	if got, err := counter.At(t.Context(), c.View()); err != nil || got[3].Reserved != (catalog.Throughput{RCUs: 10}) {
		t.Errorf("on the other node: %+v, %v", got[3], err)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName("one")})
	check("after the drop", catalog.Throughput{})
}

// Recently arrived replicas must be counted, and the count must decay.
func TestArrivals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		c.Register(1)
		counter := NewCounter(c)
		arrived := func() (n float64) {
			if err := counter.WithCounts(t.Context(), c.View().Revision(), func(_ Counts, a RecentReplicaCounts, _ uint64) error { n = a[1]; return nil }); err != nil {
				t.Fatal(err)
			}
			return n
		}
		c.CreateTable("old", 4, 1)
		if n := arrived(); n != 0 {
			t.Errorf("%g replicas of unknown age count as new", n)
		}
		c.CreateTable("new", 2, 1)
		if n := arrived(); n != 2 {
			t.Errorf("%g replicas are new, want 2", n)
		}
		time.Sleep(40 * time.Minute)
		if n := arrived(); n < 0.6 || n > 0.7 {
			t.Errorf("after 40 minutes, %g of 2 replicas count as new", n)
		}
		c.CreateTable("unnoticed", 5, 1)
		time.Sleep(2 * time.Minute)
		if n := arrived(); n > 0.7 {
			t.Errorf("%g replicas are new, with some that may have come long ago", n)
		}
	})
}

// The forecasts of nodes include the compute units of queries, so the current load must, too.
func TestReadsIncludeQueries(t *testing.T) {
	status := heartbeat.NodeStatus{Rates: heartbeat.Rates{RCUs: 100, CCUs: 30}, ReadLoad: 120}
	if load := (Counts{}).Load(status); load.RCUs != 120 {
		t.Errorf("the node has %g RCU/s, want 120", load.RCUs)
	}
}
