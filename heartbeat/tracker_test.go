package heartbeat

import (
	"errors"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
)

const (
	live    = metasrvpb.NodeState_NODE_STATE_LIVE
	suspect = metasrvpb.NodeState_NODE_STATE_SUSPECT
	down    = metasrvpb.NodeState_NODE_STATE_DOWN
	unknown = metasrvpb.NodeState_NODE_STATE_UNKNOWN
)

func newTracker(t testing.TB) *Tracker {
	t.Helper()
	tracker, err := NewTracker(DefaultConfig(), 1, start)
	if err != nil {
		t.Fatal(err)
	}
	return tracker
}

func mustConnect(t testing.TB, tracker *Tracker, id metasrv.NodeID, incarnation metasrv.Incarnation) *nodes.Stream {
	t.Helper()
	s, err := tracker.nodes.Connect(id, incarnation, false)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustObserve(t testing.TB, tracker *Tracker, after time.Duration, s *nodes.Stream, req *metasrvpb.HeartbeatRequest) {
	t.Helper()
	if _, err := tracker.nodes.RecordBeat(start.Add(after), s, nodes.NoLease, req); err != nil {
		t.Fatal(err)
	}
}

func TestStates(t *testing.T) {
	n := memory.New(NewApplier())
	for _, id := range []uint64{1, 2} {
		if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(id), Info: info(id)}); err != nil {
			t.Fatal(err)
		}
	}
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	mustObserve(t, tracker, time.Second, s, &metasrvpb.HeartbeatRequest{})

	for _, c := range []struct {
		after        time.Duration
		node1, node2 metasrvpb.NodeState // heard at 1s; never heard
	}{
		{0, live, unknown}, // the heartbeat arrived while the view was taken
		{1 * time.Second, live, unknown},
		{3999 * time.Millisecond, live, unknown},
		{4 * time.Second, suspect, unknown},
		{9999 * time.Millisecond, suspect, unknown},
		{10 * time.Second, suspect, down},
		{10999 * time.Millisecond, suspect, down},
		{11 * time.Second, down, down},
	} {
		nodes, err := tracker.Nodes(n.View(), start.Add(c.after))
		if err != nil || len(nodes) != 2 {
			t.Fatalf("%v, %v", nodes, err)
		}
		if nodes[0].State != c.node1 || nodes[1].State != c.node2 {
			t.Errorf("after %v: %v, %v; want %v, %v", c.after, nodes[0].State, nodes[1].State, c.node1, c.node2)
		}
		one, err := tracker.Node(n.View(), 1, start.Add(c.after))
		if err != nil || one.State != c.node1 {
			t.Errorf("after %v: node 1 alone %v, %v", c.after, one.State, err)
		}
		if one.Age < 0 || !one.Heard || nodes[1].Heard {
			t.Errorf("after %v: %+v", c.after, one)
		}
	}
	mustObserve(t, tracker, 20*time.Second, s, &metasrvpb.HeartbeatRequest{})
	if one, _ := tracker.Node(n.View(), 1, start.Add(20*time.Second)); one.State != live {
		t.Errorf("a beat doesn't bring a node back: %v", one.State)
	}
}

// Nodes of the GreptimeDB protocol send a heartbeat every 5 s, and must stay live for 15 s.
func TestGreptimeNodesBeatSlowly(t *testing.T) {
	n := memory.New(NewApplier())
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Legacy: true}); err != nil {
		t.Fatal(err)
	}
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	for beat := range 10 {
		mustObserve(t, tracker, time.Duration(beat)*5*time.Second, s, &metasrvpb.HeartbeatRequest{})
	}
	for silence, want := range map[time.Duration]metasrvpb.NodeState{
		5 * time.Second: live, 15 * time.Second: suspect, 21 * time.Second: suspect, 22 * time.Second: down,
	} {
		one, err := tracker.Node(n.View(), 1, start.Add(45*time.Second+silence))
		if err != nil || one.State != want {
			t.Errorf("after a silence of %s: %v, %v; want %v", silence, one.State, err, want)
		}
	}
}

// TestNodesFollowsRecords checks that cached records are replaced after a change.
func TestNodesFollowsRecords(t *testing.T) {
	n := memory.New(NewApplier())
	tracker := newTracker(t)
	for i, version := range []string{"1", "2", "2", "3"} {
		changed := info(1)
		changed.Version = version
		if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Info: changed}); err != nil {
			t.Fatal(err)
		}
		nodes, err := tracker.Nodes(n.View(), start)
		if err != nil || len(nodes) != 1 || nodes[0].Record.Info.Version != version {
			t.Fatalf("step %d: %v, %v", i, nodes, err)
		}
	}
}

func TestStreams(t *testing.T) {
	tracker := newTracker(t)
	first := mustConnect(t, tracker, 1, 5)
	mustObserve(t, tracker, 0, first, &metasrvpb.HeartbeatRequest{FullReport: true, RegionStats: regionStats(2)})

	second := mustConnect(t, tracker, 1, 5)
	select {
	case <-first.Replaced:
	default:
		t.Error("the first stream isn't told that it is replaced")
	}
	if _, err := tracker.nodes.RecordBeat(start, first, nodes.NoLease, &metasrvpb.HeartbeatRequest{}); !errors.Is(err, metasrv.ErrStreamReplaced) {
		t.Errorf("beat on a replaced stream: %v", err)
	}
	first.Disconnect()
	mustObserve(t, tracker, 0, second, &metasrvpb.HeartbeatRequest{})
	if got := tracker.AppendRegions(nil, 1); len(got) != 2 {
		t.Errorf("the process's report is lost with its stream: %v", got)
	}

	third := mustConnect(t, tracker, 1, 6)
	if got := tracker.AppendRegions(nil, 1); len(got) != 0 {
		t.Errorf("the report of another process is kept: %v", got)
	}
	if _, err := tracker.nodes.RecordBeat(start, second, nodes.NoLease, &metasrvpb.HeartbeatRequest{}); !errors.Is(err, metasrv.ErrStaleIncarnation) {
		t.Errorf("beat of a stale incarnation: %v", err)
	}
	if _, err := tracker.nodes.Connect(1, 5, false); !errors.Is(err, metasrv.ErrStaleIncarnation) {
		t.Errorf("stream of a stale incarnation: %v", err)
	}
	mustObserve(t, tracker, 0, third, &metasrvpb.HeartbeatRequest{})
}

func TestSequences(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	for i, sequence := range []uint64{1, 2, 5, 5, 4, 6, 0} {
		mustObserve(t, tracker, time.Duration(i)*time.Second, s, &metasrvpb.HeartbeatRequest{
			Sequence: sequence, NodeStat: &metasrvpb.NodeStat{Rcus: sequence},
		})
		if i == 4 && s.Node.Reports.Load.Stat.Rcus != 5 {
			t.Errorf("an old beat's statistics replaced newer ones: %v", s.Node.Reports.Load.Stat)
		}
	}
	want := Anomalies{SequenceGaps: 2, SequenceRepeats: 2}
	if got := tracker.Anomalies(); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
	if got := s.Node.Arrivals.LastBeat; !got.Equal(start.Add(6 * time.Second)) {
		t.Errorf("last beat %v", got)
	}
}

func TestRates(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	for i, c := range []struct {
		start, end uint64
		rcus       uint64
		want       float64
	}{
		{1000, 3000, 10, 5},
		{3000, 4000, 10, 10},
		{3000, 5000, 30, 15}, // sent again, with the next second
		{8000, 9000, 7, 7},   // a heartbeat was lost
		{9000, 9000, 7, 7},   // empty, so the second between the arrivals counts
		{9000, 9001, 1, 4},   // not a load of 1,000 a second
	} {
		mustObserve(t, tracker, time.Duration(i)*time.Second, s, &metasrvpb.HeartbeatRequest{
			ReportInterval: &metasrvpb.TimeInterval{StartTimestampMillis: c.start, EndTimestampMillis: c.end},
			NodeStat:       &metasrvpb.NodeStat{Rcus: c.rcus, Wcus: 2 * c.rcus},
		})
		if got := s.Node.Reports.Load.Rates; got != (Rates{RCUs: c.want, WCUs: 2 * c.want}) {
			t.Errorf("beat %d: %+v, want %v", i, got, c.want)
		}
	}
	want := Anomalies{PeriodGaps: 1, PeriodOverlaps: 1, BadPeriods: 1}
	if got := tracker.Anomalies(); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}

func TestRegion(t *testing.T) {
	tracker := newTracker(t)
	s := mustConnect(t, tracker, 1, 1)
	stats := regionStats(100)
	mustObserve(t, tracker, 0, s, &metasrvpb.HeartbeatRequest{FullReport: true, RegionStats: stats})
	region := metasrv.RegionID(stats[42].RegionId)
	got, ok := tracker.Region(1, region, 43)
	if !ok || got.Stat().Wcus != 20 || got.Size != 1<<20 {
		t.Fatalf("%+v, %v", got, ok)
	}
	for _, missing := range []struct {
		node    metasrv.NodeID
		region  metasrv.RegionID
		replica metasrv.ReplicaID
	}{{2, region, 43}, {1, region + 1<<40, 43}, {1, region, 1000}} {
		if got, ok := tracker.Region(missing.node, missing.region, missing.replica); ok {
			t.Errorf("%+v: found %+v", missing, got)
		}
	}
	legacy, err := tracker.nodes.Connect(2, 2, true)
	if err != nil {
		t.Fatal(err)
	}
	mustObserve(t, tracker, 0, legacy, &metasrvpb.HeartbeatRequest{RegionStats: []*metasrvpb.RegionStat{{RegionId: uint64(region), Rcus: 3}}})
	if got, ok := tracker.Region(2, region, 43); !ok || got.RCUs != 3 {
		t.Errorf("a legacy node's report of the region: %+v, %v", got, ok)
	}
	mustObserve(t, tracker, 0, legacy, &metasrvpb.HeartbeatRequest{})
	if got := tracker.AppendRegions(nil, 2); len(got) != 0 {
		t.Errorf("a legacy node's list is always full: %v", got)
	}
}

func TestConfig(t *testing.T) {
	if err := DefaultConfig().Validate(); err != nil {
		t.Fatal(err)
	}
	for field, broken := range map[string]func(*Config){
		"heartbeat_interval": func(c *Config) { c.Interval = 0 },
		"suspect_after":      func(c *Config) { c.SuspectAfter = c.Interval },
		"down_after":         func(c *Config) { c.DownAfter = c.SuspectAfter },
		"grace":              func(c *Config) { c.Grace = c.DownAfter - 1 },
	} {
		c := DefaultConfig()
		broken(&c)
		_, ofTracker := NewTracker(c, 1, start)
		for _, err := range []error{c.Validate(), ofTracker} {
			if e, ok := errors.AsType[*metasrv.Error](err); !ok || e.Field != field {
				t.Errorf("the error is %v, want one of field %s", err, field)
			}
		}
	}
}
