// Package termtest runs an in-memory leader term (control.Term) for testing the metasrv leader's
// loops.
package termtest

import (
	"context"
	"log/slog"
	"testing"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Node is the replicated state machine that a term runs on, such as a clustertest.Cluster.
type Node interface {
	control.Node
	Now() state.LeaderTime
}

// Begin starts a leader term with the default configuration, modified by opts. The test must start
// the loops itself.
func Begin(t testing.TB, node Node, number uint64, opts ...func(*control.Config)) *control.Term {
	t.Helper()
	cfg := control.Config{
		Node: node, Flags: control.Flags{Beats: heartbeat.DefaultConfig()}, Placed: observed.NewCounter(node),
		Counters: &heartbeat.Counters{}, Logger: slog.New(slog.DiscardHandler),
	}
	for _, f := range opts {
		f(&cfg)
	}
	term, err := control.Begin(t.Context(), cfg, number, node.Now)
	if err != nil {
		t.Fatal(err)
	}
	return term
}

// Run starts the given loops and the term's built-in loops in the background. The returned function
// stops them and waits until they exit.
func Run(term *control.Term, loops ...func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(term.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		term.Run(ctx, loops...)
	}()
	return func() {
		cancel()
		<-ended
	}
}

// SkipUnderRace skips a long simulation under the race detector, where each simulated hour takes
// seconds. Use it only if shorter tests cover the same loops.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if RaceEnabled {
		t.Skip("skipped under the race detector: shorter tests run the same loops")
	}
}
