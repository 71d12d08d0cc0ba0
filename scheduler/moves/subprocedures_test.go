package moves

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Regions that could not be moved must soon be tried again, because a missing node may be back. If
// a scan of all routes is slow, scans must be less frequent.
func TestRescanPause(t *testing.T) {
	longest := func(scanDuration time.Duration) (pause time.Duration) {
		for range 20 {
			pause = nextRescanDelay(pause, scanDuration, false)
		}
		return pause
	}
	for scanDuration, want := range map[time.Duration]time.Duration{time.Millisecond: maxRescanDelay, time.Second: rescanPauseFactor * time.Second} {
		if got := longest(scanDuration); got != want {
			t.Errorf("after looks of %s the pause becomes %s, want %s", scanDuration, got, want)
		}
	}
	if got := nextRescanDelay(maxRescanDelay, time.Second, true); got != minRescanDelay {
		t.Errorf("where something was moved the pause is %s, want %s", got, minRescanDelay)
	}
}

// If no node can take the replica of any region, the next try must wait. The pause doubles, and
// ends when a region can be planned.
func TestRefusedMovesBackOff(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	q := moveQueue{regions: []metasrv.RegionID{1, 2, 3, 4}}
	for i, c := range []struct {
		planned, refused int
		want             time.Duration
	}{
		{0, 3, 0}, {0, 1, minRescanDelay}, {0, 4, 2 * minRescanDelay}, {0, 0, 0}, {1, 2, 0}, {0, 2, 0}, {0, 2, minRescanDelay}, {0, 4, 2 * minRescanDelay},
		{0, 4, 4 * minRescanDelay}, {0, 4, maxRescanDelay}, {0, 4, maxRescanDelay},
	} {
		q.retryAt = time.Time{}
		q.recordAttempt(now, c.planned, c.refused)
		if c.want == 0 && !q.retryAt.IsZero() || c.want > 0 && q.retryAt.Sub(now) != c.want {
			t.Errorf("%d: after %d planned and %d refused the pause lasts until %s, want %s", i, c.planned, c.refused, q.retryAt, c.want)
		}
	}
}

// A round must not decode unchanged tables again. It must not immediately plan a region again that
// no node can take.
func TestWaitingProceduresCostLittle(t *testing.T) {
	c, d := start(t)
	id := c.CreateTable("a", 3, 1, 2)
	route := func() *storagepb.RouteRecord {
		t.Helper()
		found, err := d.observe(t.Context(), c.View(), &d.tableCache).Route(id)
		if err != nil || found == nil {
			t.Fatalf("route: %v, %v", found, err)
		}
		return found
	}
	if first := route(); route() != first {
		t.Error("a route is decoded in each round")
	}

	record := &storagepb.ProcedureRecord{Id: 1 << 40, Spec: &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS, TableId: uint64(id), Replicas: 3,
	}}
	q := d.moveQueueOf(record.Id)
	q.regions = []metasrv.RegionID{clustertest.RegionID(id, 0), clustertest.RegionID(id, 1), clustertest.RegionID(id, 2)}
	begin := func(obs *clusterSnapshot) bool {
		t.Helper()
		d.waitReasons.Delete(record.Id)
		work, err := d.startSubprocedures(setReplicasPlanner{}, obs, record, q, 0)
		if err != nil || len(work) > 0 || len(q.regions) != 3 {
			t.Fatalf("planned %v, %v, left %v", work, err, q.regions)
		}
		_, tried := d.waitReasons.Load(record.Id)
		return tried
	}
	obs := d.observe(t.Context(), c.View(), nil)
	first := begin(obs)
	again := begin(obs)
	obs.Now = obs.Now.Add(minRescanDelay)
	if later := begin(obs); !first || again || !later {
		t.Errorf("tried at first: %t, in the next round: %t, after a pause: %t", first, again, later)
	}
}

// A replica that is being copied is still left to do. Otherwise the procedure would seem to be
// complete, and to wait for nothing.
func TestReplicaThatIsCopiedIsNotDone(t *testing.T) {
	c, d := start(t)
	id := c.CreateTable("a", 1, 1)
	record := &storagepb.ProcedureRecord{Id: 1, Total: 1, Spec: &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS, TableId: uint64(id), Replicas: 2,
	}}
	show := func() *metasrvpb.Procedure {
		t.Helper()
		p := &metasrvpb.Procedure{}
		if err := plannerOf(record.Spec).fillProgress(d.observe(t.Context(), c.View(), nil), record, p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	change := func(kind func(*storagepb.RegionChange)) {
		t.Helper()
		region, err := d.observe(t.Context(), c.View(), nil).Region(clustertest.RegionID(id, 0))
		if err != nil {
			t.Fatal(err)
		}
		command := &storagepb.RegionChange{RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion}
		kind(command)
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{command}})
	}
	current, _ := heartbeat.Registration(c.View(), 2)
	change(func(r *storagepb.RegionChange) {
		r.Change = &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{NodeId: 2, Incarnation: uint64(current.Incarnation)}}
	})
	if p := show(); p.GetProgressPermille() != 0 || p.GetWaitingFor() != "1 replica" {
		t.Errorf("during the copy, the progress is %d ‰, and it waits for %q", p.GetProgressPermille(), p.GetWaitingFor())
	}
	leader, _ := heartbeat.Registration(c.View(), 1)
	change(func(r *storagepb.RegionChange) {
		r.Change = &storagepb.RegionChange_SetInSync{SetInSync: &storagepb.SetInSync{ReplicaIds: []uint64{1, 2}, Incarnation: uint64(leader.Incarnation)}}
	})
	if p := show(); p.GetProgressPermille() != 1000 || p.GetWaitingFor() != "its end" {
		t.Errorf("after the copy, the progress is %d ‰, and it waits for %q", p.GetProgressPermille(), p.GetWaitingFor())
	}
}

// The age of a procedure must count from its start, although the time of the cluster stands still
// from the last command until the next metasrv leader takes over.
func TestAgeOutlivesTheLeader(t *testing.T) {
	c, d := start(t)
	record := &storagepb.ProcedureRecord{
		Id: 1, CreatedAtMs: uint64(d.Now()), StartedWallMs: time.Now().Add(-72 * time.Hour).UnixMilli(),
		Spec: &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: 1},
	}
	p := &metasrvpb.Procedure{}
	if err := d.Progress(t.Context(), c.View())(record, p); err != nil {
		t.Fatal(err)
	}
	if age := time.Duration(p.GetAgeMs()) * time.Millisecond; age.Round(time.Hour) != 72*time.Hour {
		t.Errorf("after 72h, the age is %s", age)
	}
}

// The search for missing replicas must not decode the columns of tables. A cluster may have
// millions of columns.
func TestRepairsReadNoColumns(t *testing.T) {
	c, d := start(t)
	id := c.CreateTable("a", 1, 1)
	view := sealedTables{c.View()}
	if _, err := catalog.GetTable(view, id); err == nil || !strings.Contains(err.Error(), "decode metasrv.storage.v1.TableRecord") {
		t.Fatalf("the columns were read (error: %v)", err)
	}
	obs := d.observe(t.Context(), view, nil)
	if _, err := d.planRegionRepair(obs, clustertest.RegionID(id, 0)); err != nil {
		t.Errorf("repairs: %v", err)
	}
	if !obs.IsRouteCached(id) {
		t.Error("the search did not see the table")
	}
}

// sealedTables is a state in which the columns of tables can't be decoded.
type sealedTables struct{ state.View }

func (v sealedTables) Get(key string) ([]byte, bool) {
	value, ok := v.View.Get(key)
	if ok && strings.HasPrefix(key, catalog.TablePrefix) {
		const schema = 4
		value = protowire.AppendBytes(protowire.AppendTag(slices.Clone(value), schema, protowire.BytesType), []byte{0xff})
	}
	return value, ok
}

// start returns a cluster with two datanodes, and a procedure loop that the test calls step by
// step.
func start(t *testing.T) (*clustertest.Cluster, *Loop) {
	t.Helper()
	c := clustertest.New(t)
	term := termtest.Begin(t, c, 1, func(cfg *control.Config) { cfg.Flags.RepairAfter = time.Hour })
	c.Connect(1, term.Tracker, term.Dispatcher)
	c.Connect(2, term.Tracker, term.Dispatcher)
	d := New(term)
	beginRound(t, c, d)
	return c, d
}

// beginRound makes the loop forget its choices.
func beginRound(t *testing.T, c *clustertest.Cluster, d *Loop) {
	t.Helper()
	budget, err := d.CopyBudget(d.observe(t.Context(), c.View(), nil).Cluster, nil)
	if err != nil {
		t.Fatal(err)
	}
	d.plannedReplicas, d.budget = observed.Counts{}, budget
}

// Each choice of a successor must take the earlier choices of the round into account, as in
// failover.
func TestSuccessorsAreSpread(t *testing.T) {
	c, d := start(t)
	c.Connect(3, d.Tracker, d.Dispatcher)
	id := c.CreateTable("a", 2, 1, 2, 3)
	obs := d.observe(t.Context(), c.View(), nil)
	chosen := map[uint64]bool{}
	for number := range uint32(2) {
		region, err := obs.Region(clustertest.RegionID(id, number))
		if err != nil {
			t.Fatal(err)
		}
		next := obs.chooseNextLeader(region)
		if next == nil {
			t.Fatalf("region %d has no successor", number)
		}
		chosen[next.NodeId] = true
	}
	if len(chosen) != 2 || chosen[1] {
		t.Errorf("node 1 hands its two regions over to nodes %v, want 2 and 3", chosen)
	}
}

// A scan must not bring regions that were just refused back to the front.
func TestRefillKeepsTheOrderOfWaitingRegions(t *testing.T) {
	q := &moveQueue{regions: []metasrv.RegionID{4, 9, 1, 2}}
	q.refill([]metasrv.RegionID{1, 2, 3, 4, 5})
	if want := []metasrv.RegionID{3, 5, 4, 1, 2}; !slices.Equal(q.regions, want) {
		t.Errorf("the queue is %v, want %v", q.regions, want)
	}
}
