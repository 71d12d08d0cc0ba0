package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// backupFaults save the backups that restoreFaults later restore.
var backupFaults = []fault{
	{"save backup", 1, func(ctx context.Context, f *faultInjector, _ *rand.Rand) string {
		file, err := f.saveBackup(ctx, f.bin.Metactl)
		if err != nil {
			return "" // for example, there is no metasrv leader now
		}
		return filepath.Base(file)
	}},
}

// restoreFaults restore metasrv from a random backup. They run between rounds, while lasting
// datanode faults are still active.
var restoreFaults = []fault{
	{"restore backup", 1, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		file := f.backups[r.IntN(len(f.backups))]
		f.reportIfError(f.restoreBackup(ctx, file, randomDuration(r, 0, 8*time.Second)))
		return filepath.Base(file)
	}},
}

// saveBackup saves a backup with the given metactl, and returns its path. Only one call may run at
// a time.
func (c *chaosRun) saveBackup(ctx context.Context, metactl string) (string, error) {
	file := filepath.Join(c.cluster.Dir, fmt.Sprintf("backup-%d.snap", len(c.backups)+1))
	if err := c.runMetactl(ctx, metactl, "snapshot", "save", file); err != nil {
		return "", err
	}
	c.backups = append(c.backups, file)
	return file, nil
}

// runMetactl runs the metactl binary at program with the cluster's endpoints and args.
func (c *chaosRun) runMetactl(ctx context.Context, program string, args ...string) error {
	return c.runCommand(ctx, program, append([]string{"--endpoints", strings.Join(c.cluster.Endpoints(), ",")}, args...)...)
}

// runCommand runs program, and registers it with the proxies as "operator". On failure, the error
// includes its output.
func (c *chaosRun) runCommand(ctx context.Context, program string, args ...string) error {
	var out strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Start()
	if err == nil {
		c.links.RegisterProcess("operator", cmd.Process.Pid)
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, &out)
	}
	return nil
}

// restoreBackup wipes all members and restores the backup in file, following the documented
// procedure. After the given delay, it also undoes the datanode faults that are still active.
func (f *faultInjector) restoreBackup(ctx context.Context, file string, late time.Duration) error {
	f.recordMoves()
	defer f.lock.allowErrors()()
	defer f.election.allowErrors()()
	f.killAllMembers()
	for _, m := range f.cluster.Members {
		if err := os.RemoveAll(m.Dir); err != nil {
			return err
		}
		f.assignNewID(m)
	}
	first := f.cluster.Members[0]
	if err := f.runCommand(ctx, f.bin.Metasrv, "restore", file, "--member-id", first.ID, "--data-dir", first.Dir,
		"--raft-addr", first.Raft, "--advertise-raft-addr", first.DialRaft); err != nil {
		return err
	}
	f.restartMember(first)
	restored := time.Now()
	for _, m := range f.cluster.Members[1:] {
		f.joinAsVoter(m)
	}
	loadgen.Sleep(ctx, late)
	f.undoLastingFaults()
	f.endQuarantine(false)
	for _, table := range workloadTables {
		f.undrop(table) // the backup may have been taken while it was dropped
	}
	if slices.ContainsFunc(f.cluster.Datanodes, keepsLongLeases) {
		loadgen.Sleep(ctx, longestExtendedLease-time.Since(restored))
	}
	err := f.awaitWritesToAllRegions(ctx, time.Now())
	if expected := f.expectedRestoreBlockers(); err != nil && f.isBlockedOnlyBy(ctx, expected) {
		// No rows are actually lost, and the run still expects all of them.
		f.out.Print("  metasrv can't tell that all replicas have reported, so the operator accepts a loss%s", f.describeWaitingTables(ctx))
		f.endQuarantine(true)
		err = f.awaitWritesToAllRegions(ctx, time.Now())
	}
	if err != nil {
		return fmt.Errorf("%w%s", err, f.describeWaitingTables(ctx))
	}
	for _, d := range f.cluster.Datanodes {
		f.undrain(d) // the backup may have been taken during a drain
	}
	return f.awaitFullRecovery(ctx)
}

// describeWaitingTables formats what restored tables wait for, as a suffix for an error message.
func (f *faultInjector) describeWaitingTables(ctx context.Context) (text string) {
	shown, _ := f.client.Maintenance().Quarantine(ctx, &metasrvpb.QuarantineRequest{})
	for _, t := range shown.GetReport().GetTables() {
		if t.GetWaitsFor() != "" {
			text += fmt.Sprintf("\n  table %s waits for %s", t.GetTableName().GetTableName(), t.GetWaitsFor())
		}
	}
	return text
}

// expectedRestoreBlockers returns how the reasons begin for which this restore may need
// AcceptDataLoss. It resets f.diskEmptied.
func (f *faultInjector) expectedRestoreBlockers() (reasons []string) {
	if f.diskEmptied.Swap(false) {
		reasons = append(reasons, "replicas that are missing on")
	}
	// These releases name the other replicas only while they lead, and so not during a handover.
	if slices.ContainsFunc(f.cluster.Datanodes, func(d *local.Datanode) bool { return predatesAbilities(d.ReleaseBinary) }) {
		reasons = append(reasons, "replicas that may be on a datanode that has not registered")
	}
	return reasons
}

// isBlockedOnlyBy reports whether restored tables wait, each for one of the given reasons.
func (f *faultInjector) isBlockedOnlyBy(ctx context.Context, reasons []string) bool {
	shown, _ := f.client.Maintenance().Quarantine(ctx, &metasrvpb.QuarantineRequest{})
	return shown.GetReport().GetWaitingRegions() > 0 && !slices.ContainsFunc(shown.GetReport().GetTables(), func(t *metasrvpb.RestoredTable) bool {
		expected := slices.ContainsFunc(reasons, func(reason string) bool { return strings.HasPrefix(t.GetWaitsFor(), reason) })
		return t.GetWaitingRegions() > 0 && !expected
	})
}

func (f *faultInjector) endQuarantine(acceptLoss bool) {
	f.retry("the quarantine ends", func(ctx context.Context) error {
		shown, err := f.client.Maintenance().Quarantine(ctx, &metasrvpb.QuarantineRequest{})
		if err == nil {
			end := &metasrvpb.EndQuarantineRequest{ClusterId: shown.GetHeader().GetClusterId(), AcceptDataLoss: acceptLoss}
			_, err = f.client.Maintenance().EndQuarantine(ctx, end)
		}
		return err
	})
}
