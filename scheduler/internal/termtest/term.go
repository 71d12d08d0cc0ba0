// Package termtest starts terms of a metasrv leader in memory, for tests of its loops.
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

// Node is the replicated part of a member, such as a clustertest.Cluster.
type Node interface {
	control.Node
	Now() state.LeaderTime
}

// Begin begins a term with the default configuration. change functions can modify it. The test must
// start the loops itself.
func Begin(t testing.TB, node Node, number uint64, change ...func(*control.Config)) *control.Term {
	t.Helper()
	cfg := control.Config{
		Node: node, Flags: control.Flags{Beats: heartbeat.DefaultConfig()}, Placed: observed.NewCounter(node),
		Counters: &heartbeat.Counters{}, Logger: slog.New(slog.DiscardHandler),
	}
	for _, f := range change {
		f(&cfg)
	}
	term, err := control.Begin(t.Context(), cfg, number, node.Now)
	if err != nil {
		t.Fatal(err)
	}
	return term
}

// Run runs loops of a term, together with the term's own loops. The returned function ends them,
// and waits for them.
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

// SkipUnderRace skips a test that simulates a long time, if the race detector is on. The detector
// makes each simulated hour take seconds. Shorter tests must run the same loops.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("skipped under the race detector: shorter tests run the same loops")
	}
}
