package heartbeat

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFirstBeatRegisters(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	if s.NodeID() != 0 || s.Replaced() != nil {
		t.Error("a session without a beat has a node")
	}
	resp := mustBeat(t, s, firstBeat(1, 77))
	want := &metasrvpb.HeartbeatResponse{Sequence: 1, Incarnation: 1, HeartbeatIntervalMs: 1000}
	if !proto.Equal(resp, want) {
		t.Errorf("got %v, want %v", resp, want)
	}
	if s.NodeID() != 1 || len(c.proposed) != 1 || c.proposed[0].PlannedTerm != 0 {
		t.Errorf("node %d, proposals %v", s.NodeID(), c.proposed)
	}

	// The second heartbeat may have been sent before the response arrived.
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Peer: peer(1), Sequence: 2})
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 3, Incarnation: 1})
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 4, Incarnation: 1, Node: info(77)})
	if len(c.proposed) != 1 {
		t.Errorf("beats that change nothing were proposed: %v", c.proposed[1:])
	}

	changed := info(77)
	changed.Labels["zone"] = "b"
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 5, Incarnation: 1, Node: changed})
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 6, Incarnation: 1})
	record, err := Node(c.View(), 1)
	if err != nil || record.Incarnation != 1 || record.Info.Labels["zone"] != "b" || len(c.proposed) != 2 {
		t.Errorf("%v, %v, %d proposals", record, err, len(c.proposed))
	}
}

func TestReconnectIsNotProposed(t *testing.T) {
	c := newCluster(t)
	mustBeat(t, c.session(t), firstBeat(1, 77))
	for name, req := range map[string]*metasrvpb.HeartbeatRequest{
		"with its incarnation":   {Peer: peer(1), Node: info(77), Incarnation: 1, Sequence: 1},
		"the response got lost":  {Peer: peer(1), Node: info(77), Sequence: 1},
		"without saying a nonce": {Peer: peer(1), Node: info(0), Incarnation: 1, Sequence: 1},
	} {
		if resp := mustBeat(t, c.session(t), req); resp.Incarnation != 1 {
			t.Errorf("%s: incarnation %d", name, resp.Incarnation)
		}
	}
	if len(c.proposed) != 1 {
		t.Errorf("%d proposals, want 1", len(c.proposed))
	}
}

func TestRegistrationsWithASharedStore(t *testing.T) {
	on := func(node, store uint64, location string) *metasrvpb.HeartbeatRequest {
		req := firstBeat(node, node)
		req.Node.KeepsLeases, req.Node.StorageUuid, req.Node.SharedStoreId, req.Node.SharedStoreLocation = true, "s", store, location
		req.Node.Abilities = []metasrvpb.Ability{metasrvpb.Ability_ABILITY_SHARED_STORAGE}
		return req
	}
	c := newCluster(t)
	for _, req := range []*metasrvpb.HeartbeatRequest{on(1, 7, "s3://a"), on(2, 7, "s3://a"), on(3, 8, "s3://b"), on(4, 7, "")} {
		mustBeat(t, c.session(t), req)
	}
	for field, req := range map[string]*metasrvpb.HeartbeatRequest{"node.shared_store_location": on(5, 7, "s3://copy"), "node.shared_store_id": on(6, 0, "")} {
		_, err := c.session(t).HandleBeat(t.Context(), req)
		if e, ok := errors.AsType[*metasrv.Error](err); !ok || e.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestRefusedBeats(t *testing.T) {
	for _, c := range []struct {
		name  string
		first *metasrvpb.HeartbeatRequest
		then  *metasrvpb.HeartbeatRequest
		err   error
		field string
	}{
		{name: "no peer", first: &metasrvpb.HeartbeatRequest{Node: info(1)}, err: metasrv.ErrInvalidArgument, field: "peer.id"},
		{name: "empty", first: &metasrvpb.HeartbeatRequest{}, err: metasrv.ErrInvalidArgument, field: "peer.id"},
		{name: "no address", first: &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1}}, err: metasrv.ErrInvalidArgument, field: "peer.addr"},
		{name: "incarnation without info", first: &metasrvpb.HeartbeatRequest{Peer: peer(1), Incarnation: 1}, err: metasrv.ErrInvalidArgument, field: "node"},
		{name: "incarnation never given", first: &metasrvpb.HeartbeatRequest{Peer: peer(1), Node: info(1), Incarnation: 1}, err: metasrv.ErrStaleIncarnation},
		{name: "another id", first: firstBeat(1, 1), then: &metasrvpb.HeartbeatRequest{Peer: peer(2), Sequence: 2}, err: metasrv.ErrInvalidArgument, field: "peer.id"},
		{name: "another incarnation", first: firstBeat(1, 1), then: &metasrvpb.HeartbeatRequest{Incarnation: 9, Sequence: 2}, err: metasrv.ErrStaleIncarnation},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := newCluster(t)
			s := cluster.session(t)
			req := c.first
			if c.then != nil {
				mustBeat(t, s, c.first)
				req = c.then
			}
			_, err := s.HandleBeat(t.Context(), req)
			var e *metasrv.Error
			if !errors.Is(err, c.err) || !errors.As(err, &e) || e.Field != c.field {
				t.Errorf("got %v", err)
			}
			if c.then == nil && len(cluster.proposed) > 0 {
				t.Error("it was proposed")
			}
		})
	}
}

// TestStaleProcess checks that a process stops if another one has taken its id while it was paused.
func TestStaleProcess(t *testing.T) { synctest.Test(t, testStaleProcess) }

func testStaleProcess(t *testing.T) {
	c := newCluster(t)
	old := c.session(t)
	mustBeat(t, old, firstBeat(1, 1))
	next := c.session(t)
	if resp := mustBeat(t, next, firstBeat(1, 2)); resp.Incarnation != 2 {
		t.Fatalf("incarnation %d", resp.Incarnation)
	}
	select {
	case <-old.Replaced():
	default:
		t.Error("the old stream isn't told")
	}
	for name, beat := range map[string]func() (*metasrvpb.HeartbeatResponse, error){
		"on its open stream": func() (*metasrvpb.HeartbeatResponse, error) {
			return old.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Sequence: 2, Incarnation: 1})
		},
		"before it knows its incarnation": func() (*metasrvpb.HeartbeatResponse, error) {
			return old.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Sequence: 2, Node: info(1)})
		},
		"on a new stream": func() (*metasrvpb.HeartbeatResponse, error) {
			return c.session(t).HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Peer: peer(1), Node: info(1), Incarnation: 1, Sequence: 1})
		},
	} {
		if _, err := beat(); !errors.Is(err, metasrv.ErrStaleIncarnation) {
			t.Errorf("%s: %v", name, err)
		}
	}
	mustBeat(t, next, &metasrvpb.HeartbeatRequest{Sequence: 2, Incarnation: 2})
}

// TestNodeIDTaken checks that a process with other storage can't replace a live node, only a node
// that is gone.
func TestNodeIDTaken(t *testing.T) {
	on := func(nonce uint64, storage string) *metasrvpb.HeartbeatRequest {
		req := firstBeat(1, nonce)
		req.Node.StorageUuid = storage
		return req
	}
	for _, step := range []struct {
		name     string
		current  *metasrvpb.HeartbeatRequest
		before   func(current *Session)
		newcomer *metasrvpb.HeartbeatRequest
		// If taken is set, the current process sends a heartbeat while the newcomer waits. If
		// closes is set, its stream ends then.
		taken, closes bool
		warned        bool
	}{
		{name: "live", current: on(1, "a"), newcomer: on(2, "b"), taken: true},
		{name: "live, the newcomer names no storage", current: on(1, "a"), newcomer: on(2, ""), taken: true},
		{
			name: "live, the newcomer speaks the early public protocol", current: on(1, "a"),
			newcomer: &metasrvpb.HeartbeatRequest{Peer: peer(1)}, taken: true,
		},
		{name: "late but live", current: on(1, "a"), before: func(*Session) { time.Sleep(2 * time.Second) }, newcomer: on(2, "b"), taken: true},
		{name: "same storage", current: on(1, "a"), newcomer: on(2, "a")},
		{name: "unknown storage", current: on(1, ""), newcomer: on(2, "b")},
		{name: "same process", current: on(1, "a"), newcomer: on(1, "b")},
		{name: "gone", current: on(1, "a"), before: func(s *Session) { s.Close() }, newcomer: on(2, "b"), warned: true},
		{name: "killed, its stream ends late", current: on(1, "a"), newcomer: on(2, "b"), closes: true, warned: true},
		{name: "killed, its stream stays open", current: on(1, "a"), newcomer: on(2, "b"), warned: true},
		{name: "silent", current: on(1, "a"), before: func(*Session) { time.Sleep(3 * time.Second) }, newcomer: on(2, "b"), warned: true},
	} {
		t.Run(step.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				var log bytes.Buffer
				c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				current, newcomer := c.session(t), c.session(t)
				step.current.RegionStats = regionStats(3)
				mustBeat(t, current, step.current)
				if step.before != nil {
					step.before(current)
				}
				response := make(chan error)
				go func() {
					_, err := newcomer.HandleBeat(t.Context(), step.newcomer)
					response <- err
				}()
				time.Sleep(100 * time.Millisecond)
				switch {
				case step.taken:
					mustBeat(t, current, &metasrvpb.HeartbeatRequest{Sequence: 2, Incarnation: 1})
				case step.closes:
					current.Close()
				}
				err := <-response
				if !step.taken {
					if err != nil {
						t.Fatal(err)
					}
					warning := `node_id=1 incarnation=2 addr=127.0.0.1:4001 storage_uuid=b storage_uuid_before=a replicas_last_reported=3`
					if warned := strings.Contains(log.String(), warning); warned != step.warned {
						t.Errorf("logged %q", log.String())
					}
					return
				}
				want := "another process runs as node 1, at 127.0.0.1:4001, with other storage. " +
					"Start this process with a node id of its own, or stop the other process first"
				if !errors.Is(err, metasrv.ErrNodeIDTaken) || err.Error() != want {
					t.Errorf("got %v", err)
				}
				mustBeat(t, current, &metasrvpb.HeartbeatRequest{Sequence: 3, Incarnation: 1})
			})
		})
	}
}

// The log distinguishes a storage that the node had before from a new one.
func TestKnownStorageIsLogged(t *testing.T) {
	c := newCluster(t)
	var log bytes.Buffer
	c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	for i, step := range []struct{ storage, want string }{
		{"a", ""}, {"b", "are missing"}, {"a", "are available again"}, {"c", "are missing"}, {"b", "are available again"},
	} {
		req := firstBeat(1, uint64(i+1))
		req.Node.StorageUuid = step.storage
		s := c.session(t)
		mustBeat(t, s, req)
		s.Close()
		if got := log.String(); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("storage %s after registration %d: logged %q", step.storage, i, got)
		}
		log.Reset()
	}
}

// A node repeats its failures with each heartbeat. They are logged every ten seconds, with their
// number.
func TestFailuresAreLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var log bytes.Buffer
		c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		s := c.session(t)
		defer s.Close()
		mustBeat(t, s, firstBeat(1, 1))
		for i := range uint64(21) {
			mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: i + 2, InstructionReplies: []*metasrvpb.InstructionReply{
				{RegionId: 7, ReplicaId: 8, Error: "the disk is full"}, {RegionId: 7, ReplicaId: 9},
			}})
			time.Sleep(time.Second)
		}
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if len(lines) != 3 || !strings.Contains(lines[0], "failed=1 region_id=7 replica_id=8") || !strings.Contains(lines[2], "failed=10 ") {
			t.Errorf("21 seconds of failures are logged as\n%s", log.String())
		}
	})
}

// TestStaleByRecordAlone checks a process whose successor is registered in the state, but never got
// its response.
func TestStaleByRecordAlone(t *testing.T) {
	c := newCluster(t)
	old := c.session(t)
	mustBeat(t, old, firstBeat(1, 1))
	if _, err := registerCommand(t, c.Node, mustRegistration(t, c, firstBeat(1, 2))); err != nil {
		t.Fatal(err)
	}
	if _, err := old.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Sequence: 2}); !errors.Is(err, metasrv.ErrStaleIncarnation) {
		t.Errorf("got %v", err)
	}
}

func TestSecondStreamReplacesFirst(t *testing.T) {
	c := newCluster(t)
	first, second := c.session(t), c.session(t)
	mustBeat(t, first, firstBeat(1, 1))
	mustBeat(t, second, firstBeat(1, 1))
	if _, err := first.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Sequence: 2}); !errors.Is(err, metasrv.ErrStreamReplaced) {
		t.Errorf("got %v", err)
	}
	first.Close()
	mustBeat(t, second, &metasrvpb.HeartbeatRequest{Sequence: 2})
}

func TestLegacyNode(t *testing.T) { synctest.Test(t, testLegacyNode) }

func testLegacyNode(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = dropEverything
	s := c.session(t)
	req := func() *metasrvpb.HeartbeatRequest {
		return &metasrvpb.HeartbeatRequest{Peer: peer(1), RegionStats: regionStats(3), FullReport: true}
	}
	resp := mustBeat(t, s, req())
	mustBeat(t, s, req())
	mustBeat(t, c.session(t), req())
	if len(c.proposed) != 1 || len(c.rules.compared) != 0 || len(resp.Payload) != 0 {
		t.Errorf("%d proposals, %d compared, got %v", len(c.proposed), len(c.rules.compared), resp)
	}
	nodes, err := c.tracker.Nodes(c.View(), time.Now())
	if err != nil || !nodes[0].Record.Legacy || nodes[0].Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || nodes[0].Replicas != 3 {
		t.Errorf("%+v, %v", nodes, err)
	}
	moved := req()
	moved.Peer.Addr = "127.0.0.1:4999"
	if resp := mustBeat(t, c.session(t), moved); resp.Incarnation != 2 {
		t.Errorf("incarnation %d after a move", resp.Incarnation)
	}
}

// TestLegacyNodeIsDisplaced checks that an old process doesn't take its id back on a stream that
// was already open.
func TestLegacyNodeIsDisplaced(t *testing.T) { synctest.Test(t, testLegacyNodeIsDisplaced) }

func testLegacyNodeIsDisplaced(t *testing.T) {
	c := newCluster(t)
	old := c.session(t)
	mustBeat(t, old, &metasrvpb.HeartbeatRequest{Peer: peer(1)})
	mustBeat(t, c.session(t), firstBeat(1, 1))
	if _, err := old.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Peer: peer(1)}); !errors.Is(err, metasrv.ErrStaleIncarnation) {
		t.Errorf("got %v", err)
	}
	if len(c.proposed) != 2 {
		t.Errorf("%d proposals", len(c.proposed))
	}
}

// TestLateNodeInfo checks that a node becomes a new one if it sends its NodeInfo only in a later
// heartbeat.
func TestLateNodeInfo(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Peer: peer(1)})
	before := s.Replaced()
	if resp := mustBeat(t, s, firstBeat(1, 1)); resp.Incarnation != 2 {
		t.Errorf("incarnation %d", resp.Incarnation)
	}
	mustBeat(t, s, &metasrvpb.HeartbeatRequest{Sequence: 2, Incarnation: 2})
	select {
	case <-s.Replaced():
		t.Error("the session replaced itself")
	default:
	}
	if before == s.Replaced() {
		t.Error("the session is still the legacy node's stream")
	}
}

func TestFailedRegistration(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.HandleBeat(ctx, firstBeat(1, 1)); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	nodes, err := c.tracker.Nodes(c.View(), time.Now())
	if err != nil || len(nodes) != 0 || s.Replaced() != nil {
		t.Errorf("%v, %v", nodes, err)
	}
	s.Close()
}

// TestSilence checks the states of a node after it falls silent.
func TestSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.session(t)
		check := func(want metasrvpb.NodeState) {
			t.Helper()
			nodes, err := c.tracker.Nodes(c.View(), time.Now())
			if err != nil || nodes[0].State != want {
				t.Errorf("%v, %v; want %v", nodes[0].State, err, want)
			}
		}
		for i := range uint64(30) {
			req := firstBeat(1, 1)
			req.Sequence = i + 1
			mustBeat(t, s, req)
			check(live)
			time.Sleep(time.Second)
		}
		s.Close()
		check(live)
		time.Sleep(time.Second)
		check(suspect) // its history has no silence of this length
		time.Sleep(time.Second)
		check(suspect)
		time.Sleep(7 * time.Second)
		check(down)
		mustBeat(t, c.session(t), firstBeat(1, 1))
		check(live)
	})
}

// A frontend that has ended leads nothing. So failover must not consider it for the rest of the
// term.
func TestFrontendsDoNotFail(t *testing.T) {
	c := newCluster(t)
	frontend := firstBeat(1, 1)
	frontend.Node.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	mustBeat(t, c.session(t), frontend)
	mustBeat(t, c.session(t), firstBeat(2, 1))
	failed, next := c.tracker.FailedNodes(time.Now().Add(time.Hour))
	if !slices.Equal(failed, []metasrv.NodeID{2}) || !next.IsZero() {
		t.Errorf("failed are %v, next is %s", failed, next)
	}
}

func mustRegistration(t *testing.T, c *cluster, req *metasrvpb.HeartbeatRequest) *storagepb.RegisterNode {
	t.Helper()
	cmd, err := c.session(t).registerCommand(start, req)
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// BenchmarkNodes reads the status of 1,000 nodes, as a placement does.
func BenchmarkNodes(b *testing.B) {
	c := newCluster(b)
	for id := range uint64(1000) {
		mustBeat(b, c.session(b), firstBeat(id+1, 1))
	}
	now := time.Now()
	view := c.View()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.tracker.Nodes(view, now); err != nil {
			b.Fatal(err)
		}
	}
}
