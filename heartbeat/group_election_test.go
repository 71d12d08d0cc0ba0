package heartbeat

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rules 5, 17: a dead writer is replaced after its lease has ended, also by a new metasrv leader.
func TestDeadWriterIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		wantGrant(t, nodes[0].beat(1, 4, true, 2), true)
		hold := func(e *Elections) string {
			if err := e.ElectWriters(t.Context(), c.Node.View(), ""); err != nil {
				t.Fatal(err)
			}
			return describeGroup(t, c.Node.View())
		}
		const before, after = "e1 v5 w1 s0: 1* 2* 3", "e2 v6 w2 s0: 1* 2* 3"
		e := NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		time.Sleep(held)
		nodes[1].beat(1, 5, false)
		if got := hold(e); got != before {
			t.Fatalf("%s, before the lease has ended", got)
		}
		// A new metasrv leader knows neither the leases nor which nodes are live.
		c.lead(t, 2)
		c.SetTerm(2)
		e = NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		nodes[1] = c.groupNode(t, 2)
		for range 30 {
			if got := hold(e); got != before {
				t.Fatalf("%s, before its lease may have ended", got)
			}
			time.Sleep(held / 30)
		}
		nodes[1].beat(1, 5, false)
		time.Sleep(time.Millisecond)
		if got := hold(e); got != after {
			t.Fatalf("%s, want %s", got, after)
		}
		// The old writer comes back, and learns that it isn't the writer any more.
		nodes[0] = &groupNode{t: t, s: c.session(t), id: 1, nonce: 1}
		status := nodes[0].beat(1, 5, true, 2, 3)
		wantGrant(t, status, false)
		if status.GetWriter().GetId() != 2 || hold(e) != after {
			t.Errorf("told %v", status)
		}
	})
}

// Rule 17: a heartbeat may arrive between the plan and WithholdWriterLease, and give the writer a
// lease. The election must notice that lease.
func TestElectionLooksAgainAtTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		wantGrant(t, nodes[0].beat(1, 4, true, 2), true)
		time.Sleep(held + time.Millisecond)
		nodes[1].beat(1, 5, false)
		e := NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		stale := c.Node.View()
		// The plan is based on a state in which the writer is silent. Its heartbeat arrives before
		// the lease is withheld.
		e.afterPlan = func() { nodes[0].beat(1, 5, true, 2) }
		if err := e.ElectWriters(t.Context(), stale, ""); err != nil {
			t.Fatal(err)
		}
		if got := describeGroup(t, c.Node.View()); got != "e1 v5 w1 s0: 1* 2* 3" {
			t.Fatal(got)
		}
		wantGrant(t, nodes[0].beat(1, 5, true, 2), true) // the lease is no longer withheld
	})
}

// Rule 17: a deposed writer gets no lease until the outcome of the election is known.
func TestNoLeaseDuringAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		wantGrant(t, nodes[0].beat(1, 4, true, 2), true)
		time.Sleep(held + time.Millisecond)
		nodes[1].beat(1, 5, false)
		e := NewElections(c.tracker, c, slog.New(slog.DiscardHandler))
		outcome := metasrv.ErrOutcomeUnknown
		c.propose = func(state.Proposal) error {
			wantGrant(t, nodes[0].beat(1, 5, true, 2), false)
			return outcome
		}
		if err := e.ElectWriters(t.Context(), c.Node.View(), ""); err != nil {
			t.Fatal(err)
		}
		wantGrant(t, nodes[0].beat(1, 5, true, 2), false)
		// The proposal was not executed. It can't be any more, because another change was.
		c.propose = nil
		if _, err := change(t, c, handOverChange(5, 2)); err != nil {
			t.Fatal(err)
		}
		if _, err := change(t, c, electChange(6, 1)); err != nil {
			t.Fatal(err)
		}
		if err := e.ElectWriters(t.Context(), c.Node.View(), ""); err != nil {
			t.Fatal(err)
		}
		wantGrant(t, nodes[0].beat(2, 7, true, 2), true)
	})
}
