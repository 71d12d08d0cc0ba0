package heartbeat

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// dropEverything tells the node to drop each replica that it reports.
func dropEverything(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	a := ComparisonResult{Standings: make([]LeaseEligibility, len(report))}
	for _, r := range report {
		a.Instructions = append(a.Instructions, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: &metasrvpb.DropRegion{
			RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica), LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion,
		}}})
	}
	return a, nil
}

// confirmOne finds one replica gone until a confirmation is applied.
func confirmOne(v state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	a := ComparisonResult{Standings: make([]LeaseEligibility, len(report))}
	if _, done := v.Get("table/confirmed"); !done {
		a.Gone = []*storagepb.DroppedReplica{{RegionId: 3, ReplicaId: 4}}
	}
	return a, nil
}

func report(sequence uint64, stats []*metasrvpb.RegionStat) *metasrvpb.HeartbeatRequest {
	req := firstBeat(1, 1)
	req.Sequence, req.RegionStats = sequence, stats
	return req
}

func decodeDrops(t *testing.T, resp *metasrvpb.HeartbeatResponse) []*metasrvpb.DropRegion {
	t.Helper()
	var drops []*metasrvpb.DropRegion
	for _, payload := range resp.Payload {
		instruction := &metasrvpb.Instruction{}
		if err := proto.Unmarshal(payload, instruction); err != nil {
			t.Fatal(err)
		}
		drops = append(drops, instruction.GetDropRegion())
	}
	return drops
}

// TestDropsAreRepeated checks that an instruction comes with every response until the report no
// longer shows the replica.
func TestDropsAreRepeated(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = dropEverything
	s := c.session(t)
	stats := regionStats(2)
	want := []*metasrvpb.DropRegion{
		{RegionId: stats[1].RegionId, ReplicaId: 2, LeaderEpoch: 1, ConfVersion: 1},
		{RegionId: stats[0].RegionId, ReplicaId: 1, LeaderEpoch: 1, ConfVersion: 1},
	}
	for sequence := range uint64(3) {
		resp := mustBeat(t, s, report(sequence+1, stats))
		if diff := cmp.Diff(want, decodeDrops(t, resp), protocmp.Transform()); diff != "" {
			t.Fatalf("beat %d:\n%s", sequence+1, diff)
		}
	}
	if len(c.rules.compared) != 1 {
		t.Errorf("what didn't change was compared %d times", len(c.rules.compared))
	}
	if resp := mustBeat(t, s, report(4, nil)); len(resp.Payload) != 0 {
		t.Errorf("instructions go on: %v", resp.Payload)
	}
}

// TestBarrierDecides checks that the state behind the barrier counts, not the local state before
// it.
func TestBarrierDecides(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	mustBeat(t, s, firstBeat(1, 1))
	local := c.View().Revision()
	// The member is behind. The barrier brings the command that creates the replicas.
	c.barrier = func(ctx context.Context) (state.View, error) {
		c.set(t, elect(regionAt(1024, 0), 1, 1, 1))
		return c.Node.Barrier(ctx)
	}
	c.rules.agree = func(v state.View, reporter Reporter, id metasrv.TableID, r []RegionReport) (ComparisonResult, error) {
		if v.Revision() > local {
			return leadingAll(r), nil
		}
		return dropEverything(v, reporter, id, r)
	}
	resp := mustBeat(t, s, report(2, regionStats(2)))
	if len(resp.Payload) != 0 {
		t.Errorf("decided by the state before the barrier: %v", resp)
	}
}

func TestConfirmation(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = confirmOne
	c.set(t, elect(regionAt(1024, 0), 1, 1, 1))
	s := c.session(t)
	mustBeat(t, s, report(1, nil))
	want := &storagepb.ConfirmDropped{NodeId: 1, Incarnation: 1, Replicas: []*storagepb.DroppedReplica{{RegionId: 3, ReplicaId: 4}}}
	if len(c.confirmer.applied) != 1 || !proto.Equal(c.confirmer.applied[0], want) {
		t.Fatalf("applied %v, want %v", c.confirmer.applied, want)
	}
	if got := c.proposed[1].PlannedTerm; got != 1 {
		t.Errorf("planned in term %d", got)
	}
	mustBeat(t, s, report(2, nil))
	if len(c.confirmer.applied) != 1 {
		t.Error("confirmed twice")
	}
}

// TestConfirmationIsTriedAgain checks that a failed confirmation is repeated, although nothing has
// changed.
func TestConfirmationIsTriedAgain(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = confirmOne
	c.set(t, elect(regionAt(1024, 0), 1, 1, 1))
	s := c.session(t)
	mustBeat(t, s, firstBeat(1, 1))
	c.confirmer.applied = nil
	c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, _ []RegionReport) (ComparisonResult, error) {
		return ComparisonResult{Gone: []*storagepb.DroppedReplica{{RegionId: 3, ReplicaId: 4}}}, nil
	}
	c.set(t, elect(regionAt(1024, 0), 1, 1, 2))
	for sequence := range uint64(3) {
		mustBeat(t, s, report(sequence+2, nil))
	}
	if len(c.confirmer.applied) != 3 {
		t.Errorf("confirmed %d times in 3 beats that found it unconfirmed", len(c.confirmer.applied))
	}
}

// TestWaitingTableIsComparedAgain checks that a waiting table is compared with each heartbeat,
// although neither the report nor the table has changed.
func TestWaitingTableIsComparedAgain(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = func(_ state.View, _ Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
		return ComparisonResult{Standings: make([]LeaseEligibility, len(report)), Waits: true}, nil
	}
	s := c.session(t)
	stats := regionStats(1)
	for sequence := range uint64(2) {
		if drops := decodeDrops(t, mustBeat(t, s, report(sequence+1, stats))); len(drops) != 0 {
			t.Errorf("beat %d: told to drop %v", sequence+1, drops)
		}
	}
	c.rules.agree = dropEverything
	if drops := decodeDrops(t, mustBeat(t, s, report(3, stats))); len(drops) != 1 {
		t.Errorf("told to drop %v once nothing waits, want one replica", drops)
	}
}

// TestConfirmationOfAnotherTerm checks that a confirmation is refused if the leadership was lost
// and won again since it was planned.
func TestConfirmationOfAnotherTerm(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	mustBeat(t, s, report(1, nil))
	c.rules.agree = confirmOne
	c.SetTerm(3)
	if _, err := s.HandleBeat(t.Context(), report(2, regionStats(1))); !errors.Is(err, metasrv.ErrStaleTerm) {
		t.Errorf("got %v", err)
	}
	if len(c.confirmer.applied) != 0 {
		t.Errorf("applied %v", c.confirmer.applied)
	}
}

func TestOnlyCompleteReportsOfDatanodesCount(t *testing.T) {
	for name, change := range map[string]func(*metasrvpb.HeartbeatRequest){
		"partial":        func(req *metasrvpb.HeartbeatRequest) { req.FullReport = false },
		"another digest": func(req *metasrvpb.HeartbeatRequest) { req.Digest = proto.Uint64(1) },
		"frontend":       func(req *metasrvpb.HeartbeatRequest) { req.Node.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND },
	} {
		c := newCluster(t)
		c.rules.agree = dropEverything
		req := report(1, regionStats(2))
		change(req)
		if resp := mustBeat(t, c.session(t), req); len(resp.Payload) != 0 || len(c.rules.compared) != 0 {
			t.Errorf("%s: %v", name, resp)
		}
	}
}

// TestUnchangedIsNotComparedAgain checks that only tables are compared whose report or state has
// changed.
func TestUnchangedIsNotComparedAgain(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	grown, counted := regionStats(17), regionStats(17)
	counted[3].Rcus, counted[3].ApproximateRows = 99, 99
	risen := regionStats(17)
	risen[9].LeaderEpoch++
	for i, step := range []struct {
		name     string
		stats    []*metasrvpb.RegionStat
		change   *storagepb.RegionChange
		compared []metasrv.TableID
	}{
		{"at first", regionStats(16), nil, []metasrv.TableID{1024, 1025}},
		{"nothing", regionStats(16), nil, nil},
		{"a replica more", grown, nil, []metasrv.TableID{1026}},
		{"counters", counted, nil, nil},
		{"another epoch", risen, nil, []metasrv.TableID{1025}},
		{"the state", risen, elect(regionAt(1024, 1), 2, 1, 1), []metasrv.TableID{1024}},
		{"a replica less", risen[:16], nil, []metasrv.TableID{1026}},
	} {
		c.rules.compared = nil
		if step.change != nil {
			c.set(t, step.change)
			if err := c.dispatcher.catchUp(t.Context(), c.View()); err != nil {
				t.Fatal(err)
			}
		}
		before := c.barriers
		mustBeat(t, s, report(uint64(i+1), step.stats))
		slices.Sort(c.rules.compared)
		if !slices.Equal(c.rules.compared, step.compared) {
			t.Errorf("%s: compared %v, want %v", step.name, c.rules.compared, step.compared)
		}
		if step.name == "nothing" && c.barriers != before {
			t.Error("a barrier for nothing")
		}
	}
}

// TestMissedChanges checks that everything is compared again if the feed has forgotten changes.
func TestMissedChanges(t *testing.T) {
	c := newCluster(t)
	s := c.session(t)
	mustBeat(t, s, report(1, regionStats(16)))
	feed := &compactedFeed{Feed: c.Node}
	c.dispatcher.feed = feed
	feed.forgotten = true
	c.set(t, elect(regionAt(1030, 0), 99, 1, 1))
	c.rules.compared = nil
	c.dispatcher.mu.Lock()
	err := c.dispatcher.processRevisions(feed.Read(t.Context(), 1))
	c.dispatcher.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	mustBeat(t, s, report(2, regionStats(16)))
	slices.Sort(c.rules.compared)
	if want := []metasrv.TableID{1024, 1025, 1030}; !slices.Equal(c.rules.compared, want) {
		t.Errorf("compared %v, want %v", c.rules.compared, want)
	}
}

type compactedFeed struct {
	state.Feed
	forgotten bool
}

func (f *compactedFeed) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	if f.forgotten {
		return nil, metasrv.ErrCompacted.With("it is forgotten")
	}
	return f.Feed.Read(ctx, from)
}

func TestFailingBarrier(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = dropEverything
	s := c.session(t)
	c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotReady }
	if resp := mustBeat(t, s, report(1, regionStats(2))); len(resp.Payload) != 0 {
		t.Errorf("instructions without a barrier: %v", resp)
	}
	c.barrier = nil
	if resp := mustBeat(t, s, report(2, regionStats(2))); len(resp.Payload) != 2 {
		t.Errorf("not decided later: %v", resp)
	}
	c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotLeader }
	if _, err := s.HandleBeat(t.Context(), report(3, regionStats(2))); !errors.Is(err, metasrv.ErrNotLeader) {
		t.Errorf("the stream goes on without leadership: %v", err)
	}
}

// TestHangingBarrier checks that the node still gets a response, and counts as heard.
func TestHangingBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.rules.agree = dropEverything
		c.barrier = func(ctx context.Context) (state.View, error) {
			<-ctx.Done()
			return nil, metasrv.ErrNotReady.With("%v", ctx.Err())
		}
		began := time.Now()
		resp := mustBeat(t, c.session(t), report(1, regionStats(2)))
		if took := time.Since(began); took != time.Second || len(resp.Payload) != 0 {
			t.Errorf("responded after %v: %v", took, resp)
		}
		if nodes, err := c.tracker.Nodes(c.View(), time.Now()); err != nil || nodes[0].State != live {
			t.Errorf("%v, %v", nodes, err)
		}
	})
}

func TestInstructionsAreBounded(t *testing.T) {
	c := newCluster(t)
	c.rules.agree = dropEverything
	s := c.session(t)
	told := map[uint64]bool{}
	for sequence := range uint64(100) {
		resp := mustBeat(t, s, report(sequence+1, regionStats(2*reconcile.MaxInstructions)))
		if len(resp.Payload) != reconcile.MaxInstructions {
			t.Fatalf("%d instructions", len(resp.Payload))
		}
		for _, d := range decodeDrops(t, resp) {
			told[d.ReplicaId] = true
		}
	}
	if len(told) != 2*reconcile.MaxInstructions {
		t.Errorf("of %d instructions %d were never given", 2*reconcile.MaxInstructions, 2*reconcile.MaxInstructions-len(told))
	}
}
