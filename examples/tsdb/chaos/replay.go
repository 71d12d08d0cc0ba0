package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// runReplay is like runRounds, but injects the faults of f.replay.
func (f *faultInjector) runReplay(ctx context.Context) error {
	for _, round := range f.replay.rounds {
		err := f.replayRound(ctx, round)
		f.undoLastingFaults()
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
	f.reportMissingFaults()
	return nil
}

// reportMissingFaults names each kind of fault of f.replay that never took effect. The run may then
// pass without testing what the list exists for. .ci/long looks for the start of the line.
func (f *faultInjector) reportMissingFaults() {
	reported := map[string]bool{}
	for _, round := range f.replay.rounds {
		for _, e := range round.events {
			if !f.wasInjected(e.fault) && !reported[e.fault] {
				reported[e.fault] = true
				f.out.PrintRaw(fmt.Sprintf("skipped: the fault %q was never possible at its time\n", e.fault))
			}
		}
	}
}

func (f *faultInjector) replayRound(ctx context.Context, round scheduledRound) error {
	began := time.Now()
	f.recorder.beginRound(round.length)
	during, end := context.WithTimeout(ctx, round.length)
	defer end()
	var disturbing sync.WaitGroup
	for _, l := range f.lanes {
		disturbing.Go(func() {
			for _, e := range round.events {
				switch fault := l.faultOf(e); {
				case fault == nil:
				case during.Err() == nil && loadgen.Sleep(during, e.at-time.Since(began)):
					f.injectSeeded(during, l, *fault, e.seed)
				default:
					f.out.Print("  left out, because the round is over: %s", e.fault)
				}
			}
		})
	}
	<-during.Done()
	disturbing.Wait()
	if err := f.awaitWritesToAllRegions(ctx, time.Now()); err != nil {
		return err
	}
	for _, l := range []*faultLane{f.recoveries, f.restores} {
		for _, e := range round.events {
			if fault := l.faultOf(e); fault != nil && ctx.Err() == nil {
				f.injectSeeded(context.WithoutCancel(ctx), l, *fault, e.seed)
			}
		}
	}
	return nil
}

// faultOf returns the fault of l that e names, or nil.
func (l *faultLane) faultOf(e *faultEvent) *fault {
	for i, f := range l.faults {
		if l.name == e.lane && f.name == e.fault {
			return &l.faults[i]
		}
	}
	return nil
}

// saveSchedule writes the faults of a run that has ended to a file in dir.
func (c *chaosRun) saveSchedule(dir string) error {
	if c.faults == nil || len(c.faults.recorder.rounds) == 0 {
		return nil
	}
	file, made := filepath.Join(dir, "run.faults"), schedule{balance: c.balance, rounds: c.faults.recorder.rounds}
	if err := os.WriteFile(file, []byte(made.String()), 0o600); err != nil {
		return fmt.Errorf("save the faults: %w", err)
	}
	c.out.Print("this makes the same faults again: %s", c.replayCommand(file))
	return nil
}
