package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
)

// maxSchedules limits the random fault schedules that are run to detect one removed safety check.
const maxSchedules = "2000"

// randomScheduleChecks lists the safety checks that -random removes. Each removal must make some
// random fault schedule fail.
var randomScheduleChecks = []safetyCheck{
	{
		name: "a restored region waits until its replicas are compared",
		file: "router/restore_hook.go", original: "if !isAbortingOrDropping(current) {", mutated: "if current == metasrvpb.TableState_TABLE_STATE_CREATING {",
	},
	{
		name: "replicas from after the backup are adopted",
		file: "scheduler/restore/region.go", original: "leader := ranked[0]",
		mutated: "leader := ranked[0]; if old := configOf(c.backup); old != nil && findReplicaConfig(old, leader.id()) == nil { return c.backup }",
	},
	{
		name: "a replica on an unmounted disk stays in sync until its successor leads",
		file: "heartbeat/succession/succession.go", original: "c == SetBack || c == Removed", mutated: "c == SetBack || c == OtherStorage || c == Removed",
	},
	{
		name:     "a follower whose log has shrunk is not in sync",
		file:     "heartbeat/internal/reconcile/watermark.go",
		original: "if r.Log() == (succession.LogPosition{}) {", mutated: "if !r.Leads() || r.Log() == (succession.LogPosition{}) {",
	},
}

// failurePattern extracts the first failure message, its seed, and the schedule count from the
// output of TestRegions.
var failurePattern = regexp.MustCompile(`(?s)(seed (\d+): [^\n]*).* (\d+) schedules from seed`)

// runRandomSchedules removes each check in randomScheduleChecks, and prints how many random
// schedules passed before one failed.
func runRandomSchedules(ctx context.Context, out io.Writer) error {
	for _, f := range randomScheduleChecks {
		f.module, f.pkg, f.test = ".", "./server/regionsim", "TestRegions"
		f.env = []string{"SCHEDULES=" + maxSchedules, "QUIET=1", "KINDS=", "SEED=", "GO_ON="}
		output, err := f.runWithCheckRemoved(ctx, "-timeout", "0")
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		found := failurePattern.FindSubmatch(output)
		if found == nil {
			return fmt.Errorf("%s: no schedule has failed:\n%s", f.name, output)
		}
		f.env = append(f.env, "SEED="+string(found[2]))
		if output, err := f.run(ctx); err != nil {
			return fmt.Errorf("%s: the schedule fails with it, too: %w\n%s", f.name, err, output)
		}
		fmt.Fprintf(out, "%s: found after %s schedules had passed\n  %.200s\n", f.name, found[3], found[1])
	}
	return nil
}
