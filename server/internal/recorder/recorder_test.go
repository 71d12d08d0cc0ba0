package recorder

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/events"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/failover"
)

// flakyNode fails each proposal while err is set. If executes is true, it executes them anyway.
type flakyNode struct {
	*memory.Node
	err      error
	executes bool
	members  []raftfsm.Member
}

func (n *flakyNode) ID() string                  { return "m1" }
func (n *flakyNode) Members() []raftfsm.Member   { return n.members }
func (n *flakyNode) Glance(use func(state.View)) { use(n.View()) }

func (n *flakyNode) Propose(ctx context.Context, p state.Proposal) (result state.Result, err error) {
	if n.err == nil || n.executes {
		result, err = n.Node.Propose(ctx, p)
	}
	return result, cmp.Or(n.err, err)
}

func newNode(version uint32) *flakyNode {
	return &flakyNode{
		Node:    memory.NewAt(version, events.NewApplier(), catalog.NewApplier(), config.NewApplier(), heartbeat.NewApplier()),
		members: []raftfsm.Member{{Record: &storagepb.MemberRecord{Id: "m1"}, Voter: true}},
	}
}

func beginTerm(t *testing.T, n *flakyNode) *Recorder {
	t.Helper()
	cfg := control.Config{Node: n, Flags: control.Flags{Beats: heartbeat.DefaultConfig()}, Logger: slog.New(slog.DiscardHandler)}
	term, err := control.Begin(t.Context(), cfg, 1, n.Now)
	if err != nil {
		t.Fatal(err)
	}
	r, err := New(term, n, Leaderless{})
	if err != nil {
		t.Fatal(err)
	}
	r.runRound(t.Context())
	return r
}

// stored runs a round, and returns the matching events, the oldest first.
func stored(t *testing.T, r *Recorder, f events.Filter) (all []*metasrvpb.Event) {
	t.Helper()
	r.nextObservation = time.Time{}
	r.runRound(t.Context())
	for e, err := range events.Latest(r.term.View(), f) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	slices.Reverse(all)
	return all
}

func wantMessages(t *testing.T, all []*metasrvpb.Event, want ...string) {
	t.Helper()
	if !slices.EqualFunc(all, want, func(e *metasrvpb.Event, message string) bool { return e.Message == message }) {
		t.Errorf("the events are %v, want %q", all, want)
	}
}

func TestEventsAreStoredOnceAfterFailedProposals(t *testing.T) {
	for _, executes := range []bool{false, true} {
		n := newNode(events.MinVersion)
		r := beginTerm(t, n)
		n.err, n.executes = metasrv.ErrOutcomeUnknown, executes
		for _, text := range []string{"a", "b\xff"} {
			r.queue.add(newEvent(classNode, "test", "%s", text))
			r.runRound(t.Context())
		}
		n.err = nil
		wantMessages(t, stored(t, r, events.Filter{KindPrefix: "test"}), "a", "b\uFFFD")
	}
}

func TestEventsWaitInBoundedMemoryForTheUpgrade(t *testing.T) {
	r := beginTerm(t, newNode(events.MinVersion-1))
	for range 500 {
		r.queue.add(newEvent(classTable, "test", "%s", strings.Repeat("x", 5000)))
		r.runRound(t.Context())
	}
	wantMessages(t, stored(t, r, events.Filter{}))
	if err := *r.failure.Load(); !errors.Is(err, metasrv.ErrClusterVersion) {
		t.Errorf("the failure is %v", err)
	}
	if queued := r.queue.take(); len(queued) > maxQueuedBytes/maxTextRunes || queued[len(queued)-1].Event.Kind != kindEventsMissed {
		t.Errorf("%d events wait, want a bounded number and a warning", len(queued))
	}
}

func TestFloodIsOneEventThatEachNodeFinds(t *testing.T) {
	r := beginTerm(t, newNode(events.MinVersion))
	for id := uint64(1); id <= 1000; id++ {
		r.queue.add(newEvent(classNode, kindNodeDown, "node %d went down", id).withNodes(id))
	}
	wantMessages(t, stored(t, r, events.Filter{Node: 777}), "node 1 went down (and 999 similar events)")
}

func TestChangesOfMembersAcrossTerms(t *testing.T) {
	n := newNode(events.MinVersion)
	beginTerm(t, n)
	n.members = append(n.members, raftfsm.Member{Record: &storagepb.MemberRecord{Id: "m2", RaftAddr: "b:1", Version: "v1"}})
	beginTerm(t, n)
	n.members[1].Voter, n.members[1].Record.Version = true, "v2"
	r := beginTerm(t, n)
	n.members = n.members[:1]
	wantMessages(t, stored(t, r, events.Filter{KindPrefix: "member"}),
		"member m2 was added as a non-voter at b:1", "member m2 became a voter at b:1", "member m2 changed from version v1 to v2", "member m2 was removed")
}

func TestProblemLastsThroughATermThatFindsItLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(events.MinVersion)
		r := beginTerm(t, n)
		check := func(after time.Duration, kinds ...string) {
			time.Sleep(after)
			var problems []*metasrvpb.Problem
			for _, kind := range kinds {
				problems = append(problems, &metasrvpb.Problem{Kind: kind, Description: kind})
			}
			r.SetProblems(problems)
			r.runRound(t.Context())
		}
		check(0, "lasting", "brief")
		r = beginTerm(t, n)
		check(5 * time.Second)
		check(15*time.Second, "lasting")
		check(time.Minute, "lasting")
		check(time.Minute)
		wantMessages(t, stored(t, r, events.Filter{KindPrefix: "problem"}), "lasting", "brief",
			"no longer reported after at most 5s, but other problems remain: “brief”", "resolved after 2m20s: “lasting”")
	})
}

func TestFailoversOfManyTablesStaySmall(t *testing.T) {
	r := beginTerm(t, newNode(events.MinVersion))
	table := &storagepb.TableRecord{Id: 30_000, Name: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"}}
	r.queue.add(tableEvent(table, "table_created", "was created"))
	takeover := failover.Takeover{Cause: failover.NodeSilent, Ended: time.Now(), Tables: map[metasrv.TableID]bool{}}
	for id := range metasrv.TableID(40_000) {
		takeover.Tables[id] = true
	}
	for range 10 {
		r.TookOver(takeover)
	}
	if got := stored(t, r, events.Filter{KindPrefix: "failover", Table: catalog.Name(table)}); len(got) != 10 {
		t.Errorf("the table has %d of 10 failovers", len(got))
	}
}

func TestLostMajorityIsRecordedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(events.MinVersion)
		r, err := New(beginTerm(t, n).term, n, Leaderless{Since: time.Now().Add(-time.Minute), Silent: []string{"m2", "m3"}})
		if err != nil {
			t.Fatal(err)
		}
		wantMessages(t, stored(t, r, events.Filter{KindPrefix: "leader_missing"}),
			"member m1 knew no metasrv leader for at least 1m0s, and got no response from m2, m3")
	})
}
