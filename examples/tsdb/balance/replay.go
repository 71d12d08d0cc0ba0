package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

const (
	// timeScale is the ratio of simulated to real time. The simulator plans every 10 minutes and
	// the demo every loadWindow, so this ratio gives both the same number of planning rounds.
	timeScale = 10 * time.Minute / loadWindow
	// imbalanceTolerance is the maximum allowed difference between the real and the simulated load
	// spread (coefficient of variation).
	imbalanceTolerance = 0.05
)

// scenarioReplay records the cluster as a scenario and replays it with metactl simulate.
type scenarioReplay struct {
	// metactl runs metactl, and returns its output.
	metactl func(ctx context.Context, args ...string) ([]byte, error)
	// dir is the folder for scenarios.
	dir string
	// scenario holds the recorded scenario's top-level JSON fields. step is the simulator's time
	// step.
	scenario map[string]json.RawMessage
	step     time.Duration
}

// commandRunner returns a function that runs program and returns its standard output.
func commandRunner(program string) func(context.Context, ...string) ([]byte, error) {
	return func(ctx context.Context, args ...string) ([]byte, error) {
		out, err := exec.CommandContext(ctx, program, args...).Output()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%s %s: %w: %s", filepath.Base(program), args[0], err, exit.Stderr)
		}
		return out, err
	}
}

// record saves the cluster's current region placement and load as the scenario.
func (r *scenarioReplay) record(ctx context.Context, endpoint string) error {
	out, err := r.metactl(ctx, "scenario", "record", "--endpoints", endpoint)
	if err != nil {
		return err
	}
	var head struct{ Step int64 }
	if err := errors.Join(json.Unmarshal(out, &r.scenario), json.Unmarshal(out, &head)); err != nil {
		return fmt.Errorf("read the recorded scenario: %w", err)
	}
	r.step = time.Duration(head.Step) * time.Second
	// Set the simulated cost of copying a replica to zero, because the real cluster is measured
	// while no replica is being copied.
	r.scenario["copy_cost"] = json.RawMessage("0")
	return nil
}

// simulatedImbalance returns the simulated load imbalance (coefficient of variation) after policy
// has run for the given real time. The simulator reports only an aggregate over all steps. To
// isolate the last step, simulatedImbalance subtracts the total of n steps from the total of n+1.
func (r *scenarioReplay) simulatedImbalance(ctx context.Context, policy string, after time.Duration) (float64, error) {
	steps := int(after * timeScale / r.step)
	without, err := r.simulate(ctx, policy, steps)
	if err != nil {
		return 0, err
	}
	with, err := r.simulate(ctx, policy, steps+1)
	return with - without, err
}

// simulate simulates policy for the given number of steps, and returns the load spread summed over
// them.
func (r *scenarioReplay) simulate(ctx context.Context, policy string, steps int) (float64, error) {
	if steps == 0 {
		return 0, nil
	}
	r.scenario["duration"] = json.RawMessage(strconv.Itoa(steps * int(r.step.Seconds())))
	content, err := json.Marshal(r.scenario)
	if err != nil {
		return 0, err
	}
	file := filepath.Join(r.dir, "scenario.json")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return 0, err
	}
	out, err := r.metactl(ctx, "simulate", file, "--policy", policy, "-o", "json")
	if err != nil {
		return 0, err
	}
	var stats struct{ Policies []struct{ CV float64 } }
	if err := json.Unmarshal(out, &stats); err != nil || len(stats.Policies) != 1 {
		return 0, fmt.Errorf("metactl simulate printed no stats of one policy: %s", out)
	}
	return stats.Policies[0].CV * float64(steps), nil
}

// imbalanceComparison pairs a measured load spread with the simulated one.
type imbalanceComparison struct {
	name           string
	real, replayed float64
}

// phaseSpans holds the intervals of the demo's three phases. The scenario is recorded at the end of
// "before". Replicas move only during "balancing".
type phaseSpans struct{ before, balancing, balanced timeSpan }

// compareWithMeasured replays the scenario, and pairs the measured and simulated load spread at two
// times:
//
//   - Before balancing, which validates the recording.
//   - After an equal number of load windows of balancing, which validates the policy.
//
// It compares request load only. The simulator doesn't model CPU usage, which is higher per write
// on a lightly loaded datanode.
func (r *scenarioReplay) compareWithMeasured(ctx context.Context, served *usageSeries, p phaseSpans) ([]imbalanceComparison, error) {
	still, err := r.simulatedImbalance(ctx, "none", 0)
	if err != nil {
		return nil, err
	}
	balanced, err := r.simulatedImbalance(ctx, "balance", p.balancing.end.Sub(p.balancing.begin))
	return []imbalanceComparison{
		{"served load, before", coefficientOfVariation(served.mean(lastReportWindow(p.before))), still},
		{"served load, balanced", coefficientOfVariation(served.mean(p.balanced)), balanced},
	}, err
}

// comparisonTable formats the measured and simulated load spreads as a text table.
func comparisonTable(all []imbalanceComparison) string {
	text := fmt.Sprintf("%-22s%10s%11s\n", "", "cluster", "simulator")
	for _, c := range all {
		text += fmt.Sprintf("%-22s%10.3f%11.3f\n", c.name, c.real, c.replayed)
	}
	return text
}

// checkReplayMatches returns an error if a simulated load spread is too far from the measured one.
func checkReplayMatches(all []imbalanceComparison) error {
	for _, c := range all {
		if !(math.Abs(c.real-c.replayed) <= imbalanceTolerance) {
			return fmt.Errorf("the spread (%s) is %.3f in the cluster and %.3f in the simulator, but they may differ by %g at most",
				c.name, c.real, c.replayed, imbalanceTolerance)
		}
	}
	return nil
}
