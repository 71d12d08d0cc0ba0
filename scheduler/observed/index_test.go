package observed

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// watched is a cluster whose datanodes send heartbeats, with a Counter that follows its state.
type watched struct {
	*clustertest.Cluster
	t          *testing.T
	tracker    *heartbeat.Tracker
	dispatcher *heartbeat.Dispatcher
	counter    *Counter
	nodes      map[metasrv.NodeID]*clustertest.Datanode
	silent     map[metasrv.NodeID]bool
	created    int
}

const watchedNodes = 4

// startWatched must be called in a synctest bubble.
func startWatched(t *testing.T) *watched {
	t.Helper()
	tracker, err := heartbeat.NewTracker(heartbeat.DefaultConfig(), 1, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	w := &watched{
		Cluster: clustertest.New(t), t: t, tracker: tracker,
		nodes: map[metasrv.NodeID]*clustertest.Datanode{}, silent: map[metasrv.NodeID]bool{},
	}
	w.counter = NewCounter(w)
	w.dispatcher = heartbeat.NewDispatcher(tracker, router.Rules{}, w, w)
	for id := metasrv.NodeID(1); id <= watchedNodes; id++ {
		w.nodes[id] = w.Connect(id, tracker, w.dispatcher)
	}
	return w
}

// pass lets some seconds pass. Nodes that are not silent send a heartbeat in each of them.
func (w *watched) pass(seconds int) {
	for range seconds {
		time.Sleep(time.Second)
		for id := metasrv.NodeID(1); id <= watchedNodes; id++ {
			if !w.silent[id] {
				w.nodes[id].SendHeartbeat()
			}
		}
	}
}

func (w *watched) observe(tracker *heartbeat.Tracker) *Cluster {
	w.t.Helper()
	c := New(w.View(), tracker, nil, time.Now())
	if _, err := c.Nodes(); err != nil {
		w.t.Fatal(err)
	}
	c.CacheNodes()
	return c
}

// index returns the index of the current state.
func index(t *testing.T, counter *Counter) *Index {
	t.Helper()
	x, err := counter.Index(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func tablesOf(routes iter.Seq2[router.StoredRoute, error]) (ids []metasrv.TableID) {
	for route := range routes {
		ids = append(ids, route.Table)
	}
	return ids
}

// Lists are fast only if they decode few tables.
func TestIndexLeavesOtherTablesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWatched(t)
		first, second := w.CreateTable("first", 2, 1, 2), w.CreateTable("second", 2, 3, 2)
		w.CreateTable("third", 2, 4, 1)
		w.pass(5)
		check := func(what string, routes iter.Seq2[router.StoredRoute, error], want ...metasrv.TableID) {
			t.Helper()
			if got := tablesOf(routes); !slices.Equal(got, want) {
				t.Errorf("%s: tables %v, want %v", what, got, want)
			}
		}
		doubtful := func() iter.Seq2[router.StoredRoute, error] {
			return index(t, w.counter).PossiblyUnhealthyRoutes(w.observe(w.tracker), 0)
		}
		check("all is well", doubtful())
		check("on node 2", index(t, w.counter).OnNode(2, 0), first, second)
		check("on node 2, after the first", index(t, w.counter).OnNode(2, first), second)
		check("after the highest id", index(t, w.counter).OnNode(2, math.MaxUint32))
		w.silent[3] = true
		w.pass(20)
		check("node 3 is down", doubtful(), second)
		w.tracker.WithholdLease(1, clustertest.RegionID(first, 0))
		check("a region of node 1 is handed over, too", doubtful(), first, second)
	})
}

// A table that is being dropped is listed for all its nodes, until the last replica is gone.
func TestDroppedReplicasAreOnTheirNodes(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	c.Register(2)
	id := c.CreateTable("old", 1, 1, 2)
	route, err := router.Route(c.View(), id)
	if err != nil {
		t.Fatal(err)
	}
	region := route.GetRegions()[0]
	current, _ := heartbeat.Registration(c.View(), 1)
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName("old")})
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, &storagepb.ConfirmDropped{
		NodeId: 1, Incarnation: uint64(current.Incarnation),
		Replicas: []*storagepb.DroppedReplica{{RegionId: region.GetRegionId(), ReplicaId: region.GetLeaderReplicaId()}},
	})
	if got := tablesOf(index(t, NewCounter(c)).OnNode(1, 0)); !slices.Equal(got, []metasrv.TableID{id}) {
		t.Errorf("tables %v, want %d", got, id)
	}
}

// An index must describe exactly the state that it names, even if the state goes on changing.
func TestIndexDescribesOneState(t *testing.T) {
	c := clustertest.New(t)
	c.Register(1)
	counter := NewCounter(c)
	if _, err := counter.At(t.Context(), c.View()); err != nil {
		t.Fatal(err)
	}
	early := c.CreateTable("early", 1, 1)
	counter.source = changing{c, func() { c.CreateTable("late", 1, 1) }}
	x := index(t, counter)
	counter.source = c
	if later := tablesOf(index(t, counter).OnNode(1, 0)); len(later) != 2 {
		t.Errorf("the next index has tables %v", later)
	}
	if got := tablesOf(x.OnNode(1, 0)); !slices.Equal(got, []metasrv.TableID{early}) || catalog.Count(x.View).PublicTables != 1 {
		t.Errorf("tables %v, want only %d", got, early)
	}
}

// changing is a source whose state changes directly after each view.
type changing struct {
	Source
	change func()
}

func (c changing) View() state.View {
	defer c.change()
	return c.Source.View()
}

// Whatever happens to nodes and regions, the selected tables must give the same results as all
// tables.
func TestIndexMissesNothing(t *testing.T) {
	step := rapid.Custom(func(t *rapid.T) fault {
		return fault{
			Kind: rapid.SampledFrom(faultKinds).Draw(t, "kind"),
			Node: metasrv.NodeID(rapid.Uint64Range(1, watchedNodes).Draw(t, "node")), Pick: rapid.IntRange(0, 11).Draw(t, "pick"),
		}
	})
	property.Check(t, func(rt *rapid.T) {
		steps := rapid.SliceOfN(step, 5, 30).Draw(rt, "steps")
		var wrong error
		synctest.Test(t, func(t *testing.T) {
			w := startWatched(t)
			for i := 0; i < len(steps) && wrong == nil; i++ {
				w.inject(steps[i])
				// Members that are not the metasrv leader have no tracker.
				wrong = errors.Join(w.compare(w.observe(w.tracker)), w.compare(w.observe(nil)))
			}
		})
		if wrong != nil {
			rt.Fatal(wrong)
		}
	})
}

// fault is a random change of a cluster. Pick chooses a region or a number.
type fault struct {
	Kind string
	Node metasrv.NodeID
	Pick int
}

var faultKinds = []string{
	"create", "pass", "silence", "new disk", "lose replica", "never lead", "withhold", "drop table",
	"demote", "shrink", "add replica", "remove replica", "forget changes",
}

func (w *watched) inject(m fault) {
	switch m.Kind {
	case "create":
		w.created++
		nodes := []metasrv.NodeID{m.Node, m.Node%watchedNodes + 1}
		w.CreateTable(fmt.Sprint("t", w.created), 1+m.Pick%3, nodes[:1+m.Pick%2]...)
		w.pass(m.Pick % 4)
	case "pass":
		w.pass(1 + m.Pick)
	case "silence":
		w.silent[m.Node] = !w.silent[m.Node]
		w.pass(m.Pick)
	case "new disk":
		w.nodes[m.Node].ReplaceDisk(w.tracker, w.dispatcher)
		w.pass(2)
	case "never lead":
		w.nodes[m.Node].OnReport = func(req *metasrvpb.HeartbeatRequest) {
			for _, s := range req.GetRegionStats() {
				s.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
			}
			req.Digest = new(digest.Of(req.GetRegionStats()))
		}
		w.pass(3 * m.Pick)
	case "drop table":
		w.try(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: clustertest.TableName(fmt.Sprint("t", m.Pick))})
	case "forget changes":
		w.counter.source = compacted{w}
	default:
		if regions := w.regions(); len(regions) > 0 {
			w.injectInRegion(regions[m.Pick%len(regions)], m)
		}
	}
}

// injectInRegion applies a fault to a region.
func (w *watched) injectInRegion(region *storagepb.RegionRecord, m fault) {
	last := region.GetReplicas()[len(region.GetReplicas())-1]
	incarnation := func(node metasrv.NodeID) uint64 {
		current, _ := heartbeat.Registration(w.View(), node)
		return uint64(current.Incarnation)
	}
	change := &storagepb.RegionChange{RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion()}
	switch m.Kind {
	case "lose replica":
		w.nodes[metasrv.NodeID(last.GetNodeId())].OmittedReplicas[metasrv.ReplicaID(last.GetReplicaId())] = true
		w.pass(m.Pick)
		return
	case "withhold":
		w.tracker.WithholdLease(LeaderNode(region), metasrv.RegionID(region.GetRegionId()))
		return
	case "demote":
		change.Change = &storagepb.RegionChange_BeginDemotion{BeginDemotion: &storagepb.BeginDemotion{}}
	case "shrink":
		change.Change = &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{
			ReplicaIds: []uint64{region.GetLeaderReplicaId()}, Incarnation: incarnation(LeaderNode(region)),
		}}
	case "add replica":
		change.Change = &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{NodeId: uint64(m.Node), Incarnation: incarnation(m.Node)}}
	case "remove replica":
		change.Change = &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: last.GetReplicaId()}}
	}
	w.try(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{change}})
}

// try executes a command that may be refused.
func (w *watched) try(kind storagepb.CommandKind, command proto.Message) {
	_, _ = w.Propose(w.t.Context(), state.Proposal{Kind: kind, Payload: command})
}

func (w *watched) regions() (all []*storagepb.RegionRecord) {
	for route, err := range router.Routes(w.View()) {
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, route.GetRegions()...)
	}
	return all
}

// compare returns an error if the index misses a table that changes a result.
func (w *watched) compare(c *Cluster) error {
	x := index(w.t, w.counter)
	doubtful := tablesOf(x.PossiblyUnhealthyRoutes(c, 0))
	total, minReplicas := x.Totals()
	w.counter.source = w
	if counted, err := CountAll(x.View); err != nil || !maps.Equal(counted, w.counter.byNode) || !maps.Equal(counted, w.counter.summaries.counts()) {
		return errors.Join(err, fmt.Errorf("a new count is %v, but the counter has %v", counted, w.counter.byNode))
	}
	all, selected, regions := c.NewRegionHealthCounter(false), c.NewRegionHealthCounter(false), uint64(0)
	selected.AddHealthyTables(minReplicas)
	for route, err := range router.Routes(c.View) {
		if err != nil {
			return err
		}
		id := metasrv.TableID(route.GetTableId())
		if err := compareNodes(x, route); err != nil {
			return err
		}
		record, err := router.GetWithoutColumns(c.View, id)
		if err != nil {
			continue // it is not PUBLIC
		}
		regions += uint64(len(route.GetRegions()))
		if all.Add(route); slices.Contains(doubtful, id) {
			selected.Add(route)
			continue
		}
		for _, region := range route.GetRegions() {
			if problem := c.Problems("").Of(record, region); problem != "" {
				return fmt.Errorf("table %d is not doubtful, but %s", id, problem)
			}
		}
	}
	all.conditions, selected.conditions = nil, nil
	if !reflect.DeepEqual(all, selected) || regions != total {
		return fmt.Errorf("all tables give %d regions and %+v, the index %d and %+v", regions, all, total, selected)
	}
	return nil
}

// compareNodes returns an error if a table is not selected for one of its nodes.
func compareNodes(x *Index, route *storagepb.RouteRecord) error {
	for _, region := range route.GetRegions() {
		for _, r := range region.GetReplicas() {
			on := tablesOf(x.OnNode(metasrv.NodeID(r.GetNodeId()), 0))
			if !slices.Contains(on, metasrv.TableID(route.GetTableId())) {
				return fmt.Errorf("table %d is not among the tables %v of node %d", route.GetTableId(), on, r.GetNodeId())
			}
		}
	}
	return nil
}
