// Command fences mutation-tests the safety checks ("fences") that guarantee a single writer per
// region. It removes one check at a time, and expects a specific test to fail. With -random, it
// removes the checks of a second list, and expects a random fault schedule to fail.
//
// The mutations are applied through go test -overlay, so production code needs no switch that could
// disable these checks.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/mutation"
)

// safetyCheck describes a safety check in the source code, and the test that must fail when the
// check is removed.
type safetyCheck struct {
	name string
	// module is the folder of the Go module. file contains the safety check, and pkg contains the
	// test. Both paths are relative to module.
	module, file, pkg, test string
	// original is the source text of the safety check, and must occur in file exactly once. mutated
	// is the replacement that disables the check.
	original, mutated string
	// env lists extra environment variables for the test.
	env []string
}

var safetyChecks = append(withLeaderSchedules(slices.Concat([]safetyCheck{
	{
		name:   "the lease is checked before a write is acknowledged",
		module: ".", file: leaderRules + "write.go", pkg: "./client/datanode", test: "TestLeaseEndsDuringAWrite",
		original: "if l.checkLease(now.Lease, true) != nil {", mutated: "if false {",
	},
	{
		name:   "without a lease, a restarted follower doesn't count",
		module: ".", file: leaderRules + "lease.go", pkg: "./client/datanode", test: "TestRequestsWithoutALease",
		original: "f.incarnation != f.trustedIncarnation || ", mutated: "",
	},
	{
		name:   "the result of an earlier change doesn't end a join",
		module: ".", file: leaderRules + "in_sync.go", pkg: "./client/datanode", test: "TestLateResultDoesNotCancelTheNextJoin",
		original: "!proto.Equal(result.GetChange(), asked)", mutated: "false",
	},
	{
		name:   "the state keeps what is left of a long lease",
		module: ".", file: "scheduler/control/settings.go", pkg: "./server/regionsim", test: "TestLongLeaseRunsOutAcrossLeaderChanges",
		original: "InMilliseconds(remaining) + 1", mutated: "InMilliseconds(remaining) / 2",
	},
	{
		name:   "a switch compares the versions of its sources",
		module: ".", file: "router/repartition_switch.go", pkg: "./server/regionsim", test: "TestSwitchIsRefusedAfterAChangeOfItsSource",
		original: "s.LeaderEpoch == source.LeaderEpoch && s.ConfVersion == source.ConfVersion", mutated: "true",
	},
	{
		name:   "a switch waits for the report of the seal",
		module: ".", file: "procedure/plan_repartition.go", pkg: "./server/regionsim", test: "TestNoSwitchUntilTheLeaderHasTheSeal",
		original: " || report.ConfVersion != end.ConfVersion", mutated: "",
	},
	{
		name:   "a switch waits until the targets have the last writes",
		module: ".", file: "procedure/plan_repartition.go", pkg: "./server/regionsim", test: "TestSlowDatanodeSplitsInALaterAttempt",
		original: "!p.truncates && !slices", mutated: "false && !slices",
	},
	{
		name:   "a sealed leader refuses reads",
		module: ".", file: leaderRules + "request.go", pkg: "./server/regionsim", test: "TestSealedRegionServesNobodyWithoutMetasrv",
		original: "Admit() error { return l.checkNotSealed() }", mutated: "Admit() error { return nil }",
	},
	{
		name:   "a sealed leader stores no write that it had admitted",
		module: ".", file: leaderRules + "write.go", pkg: "./client/datanode", test: "TestSealStopsAWriteThatWaits",
		original: "return l.checkNotSealed()", mutated: "return nil",
	},
	{
		name:   "a shared seal is not reported during a write",
		module: ".", file: "client/datanode/seal.go", pkg: "./client/datanode", test: "TestSharedSealIsNotReportedDuringAWrite",
		original: "case !s.active ||", mutated: "case !s.stored ||",
	},
	{
		name:   "a full disk keeps the targets of a sealed region",
		module: ".", file: "client/datanode/fill_target.go", pkg: "./server/regionsim", test: "TestFullDiskKeepsTheTargetsOfASealedRegion",
		original: " && !s.isSealed()", mutated: "",
	},
	{
		name:   "a half-filled replica takes no role",
		module: ".", file: "client/datanode/fill_target.go", pkg: "./server/regionsim", test: "TestHalfFilledReplicaOnAnOlderDiskTakesNoRole",
		original: "len(ends) > 0 && slices.Equal", mutated: "len(ends) > 0 || slices.Equal",
	},
	{
		name:   "a region that is being taken away is in no grant",
		module: ".", file: "heartbeat/internal/nodes/decision.go", pkg: "./heartbeat", test: "TestWithhold",
		original: "range ns.Leases.WithheldRegions() {\n\t\tfor _, r", mutated: "range map[metasrv.RegionID]bool(nil) {\n\t\tfor _, r",
	},
	{
		name:   "a target in tsdb inherits the write ids",
		module: "examples/tsdb", file: "store/fill_step.go", pkg: "./store", test: "TestInheritedWriteIDs",
		original: `if row.deleted {`, mutated: "if true {",
	},
	{
		name:   "a write with a known earlier id is a duplicate",
		module: "examples/tsdb", file: "store/write_ids.go", pkg: "./store", test: "TestInheritedWriteIDs",
		original: `w.EarlierIDs...`, mutated: "w.ID",
	},
	{
		name:   "a target starts again if it has missed changes of its source",
		module: "examples/tsdb", file: "store/fill_step.go", pkg: "./store", test: "TestFillAfterAnInterruptedCapture",
		original: ` || p.CaptureID != "" && p.CaptureID != id`, mutated: "",
	},
	{
		name:   "a target in package replicated inherits the write ids",
		module: ".", file: "client/datanode/replicated/fill.go", pkg: "./client/datanode/replicated", test: "TestFillAgainstAModel",
		original: `append(ids, s.ids)`, mutated: "append(ids, writeids.History{})",
	},
	{
		name:   "a target in package replicated notices a rollback of its source",
		module: ".", file: "client/datanode/replicated/progress.go", pkg: "./client/datanode/replicated", test: "TestFillAgainstAModel",
		original: `previous != p.applied`, mutated: "false && previous != p.applied",
	},
	{
		name:   "a lease is waited for until its node has replaced it",
		module: ".", file: "heartbeat/internal/leases/grants.go", pkg: "./heartbeat", test: "TestLeaseIsReplacedByAShorterOne",
		original: "g.leases[0].sequence < sequence", mutated: "true",
	},
	{
		name:   "metasrv waits longer for the end of a lease than its node counts",
		module: ".", file: "heartbeat/internal/timing/config.go", pkg: "./server/regionsim", test: "TestRegions",
		original: "return lease + lease/leaseMarginDivisor", mutated: "return lease",
		env: []string{"KINDS=metasrv-leader,pause,deaf,transfer", "FIRST=1", "SEED=", "SCHEDULES=10"},
	},
	{
		name:   "a new replica needs the abilities that its table requires",
		module: ".", file: "router/ability.go", pkg: "./router", test: "TestReplicasNeedRequiredAbilities",
		original: "; missing != 0 {", mutated: "; false {",
	},
	{
		name:   "a change of a table needs the ability of each datanode",
		module: ".", file: "router/ability.go", pkg: "./router", test: "TestReplicasNeedRequiredAbilities",
		original: "if wanted.MissingIn(node.Info) != 0 {", mutated: "if false {",
	},
	{
		name:   "a retained table takes no writes",
		module: ".", file: "router/retain.go", pkg: "./server/regionsim", test: "TestRetainedTableTakesNoWrites",
		original: "region.LeaderEpoch++", mutated: "",
	},
	{
		name:   "a retained table is not purged early",
		module: ".", file: "router/retain.go", pkg: "./router", test: "TestLatePurgeSparesAnUndroppedTable",
		original: "if cmd.IfExpired && ", mutated: "if false && ",
	},
	{
		name:   "the removal of a node counts the replicas of retained tables",
		module: ".", file: "router/on_node.go", pkg: "./server/regionsim", test: "TestLastCopyOfARetainedTableBlocksARemoval",
		original: ", metasrvpb.TableState_TABLE_STATE_RETAINED:", mutated: ":",
	},
	{
		name:   "a retained table from a backup is not purged",
		module: ".", file: "catalog/restore.go", pkg: "./server/regionsim", test: "TestRestoreKeepsATableThatWasUndroppedLater",
		original: "RetainIndefinitely(tx, table)", mutated: "",
	},
	{
		name:   "tsdb refuses column names from before a drop or rename",
		module: "examples/tsdb", file: "store/columns.go", pkg: "./store", test: "TestOldNamesAreRefused",
		original: "known == 0 || known >= needed", mutated: "true || known >= needed",
	},
	{
		name:   "tsdb's log records name columns by id",
		module: "examples/tsdb", file: "store/columns.go", pkg: "./store", test: "TestSchemasCommuteWithTheLog",
		original: "t.byID[c.GetId()]\n", mutated: "t.index[c.GetName()]\n",
	},
	{
		name:   "tsdb can undo an expiry",
		module: "examples/tsdb", file: "store/expiry.go", pkg: "./store", test: "TestSchemasCommuteWithTheLog",
		original: "if undoable {", mutated: "if false {",
	},
	{
		name:   "tsdb expires rows only with a lease",
		module: "examples/tsdb", file: "../../client/expiry.go", pkg: "./datanode", test: "TestExpiryNeedsALease",
		original: "elapsed >= clock.leaseEnd || ", mutated: "",
	},
	{
		name:   "a statement in tsdb doesn't use a name that has changed its column",
		module: "examples/tsdb", file: "frontend/cluster/change.go", pkg: "./frontend", test: "TestStatementsSurviveChanges",
		original: "lost[c.GetName()] = true", mutated: "lost[c.GetName()] = false",
	},
	{
		name:   "a change of a region compares conf_version",
		module: ".", file: "router/change.go", pkg: "./router", test: "TestStaleChange",
		original: " || cmd.ConfVersion != region.ConfVersion", mutated: "",
	},
	{
		name:   "a query leaves out the rows of a merged region that it has read",
		module: ".", file: "client/query/replan.go", pkg: "./client/query", test: "TestRegionsAreReplacedDuringAQuery",
		original: "if has(wasRead) {", mutated: "if false {",
	},
	{
		name:   "the parts of a divided write name its earlier id",
		module: "examples/tsdb", file: "frontend/cluster/write.go", pkg: "./frontend", test: "TestResponseIsLostBeforeASplit",
		original: "EarlierWriteIds: w.earlierIDs,", mutated: "",
	},
	{
		name:   "followers refuse an older epoch",
		module: ".", file: leaderRules + "replica.go", pkg: "./client/datanode", test: "TestFollowRefusesOldEpochs",
		original: "return route.GetLeaderEpoch() > epoch", mutated: "return true",
	},
	{
		name:   "DropRegion names the replica",
		module: ".", file: "client/datanode/instruct.go", pkg: "./client/datanode", test: "TestLateDrop",
		original: "case uint64(s.ID) != replica:", mutated: "case false:",
	},
}, schemaChecks, restoreChecks, dataVersionChecks, deletionChecks, sharedChecks, objectLogChecks, sharedNodeChecks, outcomeChecks,
	pipelineChecks)), rareLeaderChecks...)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	random := flag.Bool("random", false, "instead, let random schedules find the absence of other guards")
	changed := flag.String("changed", "", "remove only a sample of the guards that the files in this `list` can affect")
	only := flag.String("only", "", "remove only the guards whose names contain this `text`")
	flag.Parse()
	var err error
	switch {
	case *random:
		err = runRandomSchedules(ctx, os.Stdout)
	case *changed != "":
		err = runSample(ctx, *changed, os.Stdout)
	default:
		err = run(ctx, slices.DeleteFunc(safetyChecks, func(f safetyCheck) bool { return !strings.Contains(f.name, *only) }), os.Stdout)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "fences:", err)
		os.Exit(1)
	}
}

// run removes each of the checks. The suites show that the tests pass with the checks, so only a
// test with an environment of its own gets a control run.
func run(ctx context.Context, checks []safetyCheck, out io.Writer) error {
	var errs []error
	for _, f := range checks {
		began := time.Now()
		if len(f.env) > 0 {
			if output, err := f.run(ctx); err != nil {
				errs = append(errs, fmt.Errorf("%s: %s fails with it, too: %w\n%s", f.name, f.test, err, output))
				continue
			}
		}
		if _, err := f.runWithCheckRemoved(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f.name, err))
			continue
		}
		fmt.Fprintf(out, "%s: %s fails without it (%s)\n", f.name, f.test, time.Since(began).Round(time.Second))
	}
	return errors.Join(errs...)
}

// runWithCheckRemoved runs the test with the safety check removed, and returns its output. The test
// is expected to fail, so passing is an error.
func (f safetyCheck) runWithCheckRemoved(ctx context.Context, flags ...string) (output []byte, err error) {
	dir, err := os.MkdirTemp("", "metasrv-fences-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	overlay, err := f.writeOverlay(dir)
	if err != nil {
		return nil, err
	}
	output, err = f.run(ctx, append(flags, "-overlay", overlay)...)
	switch {
	case err == nil:
		return nil, fmt.Errorf("%s passes without it, too", f.test)
	case !bytes.Contains(output, []byte("--- FAIL: "+f.test+" ")):
		return nil, fmt.Errorf("%s could not be run without it: %w\n%s", f.test, err, output)
	}
	return output, nil
}

// writeOverlay writes the mutated source file to dir, and returns the path to pass to go test
// -overlay.
func (f safetyCheck) writeOverlay(dir string) (overlay string, err error) {
	return mutation.WriteOverlay(dir, mutation.Edit{File: filepath.Join(f.module, f.file), Original: f.original, Mutated: f.mutated})
}

// run runs the test and returns its output. The error is nil if the test passes.
func (f safetyCheck) run(ctx context.Context, flags ...string) ([]byte, error) {
	args := append([]string{"test", "-vet=off", "-failfast", "-timeout", "3m", "-run", "^" + f.test + "$"}, flags...)
	command := exec.CommandContext(ctx, "go", append(args, f.pkg)...)
	command.Dir = f.module
	command.Env = append(os.Environ(), f.env...)
	return command.CombinedOutput()
}
