package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// fullDiskFaultNames is a comma-separated list of the faults that need Process.SimulateFullDisk.
const fullDiskFaultNames = "full disk,disk stays full,rebuild beside a full disk"

// diskFaults wipe, unmount or fill a datanode's disk.
var diskFaults = []fault{
	{"empty disk", 2, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, _ *rand.Rand) string {
		before := f.snapshotRegions(ctx)
		d.Process.Kill()
		defer f.restartDatanode(d)
		reason := f.removeDiskIfSafe(ctx, d, before, func() {
			f.reportIfError(os.RemoveAll(d.Dir))
			f.diskEmptied.Store(true)
		})
		if reason != "" && ctx.Err() == nil {
			f.out.Print("  %s keeps its disk: %s", datanodeName(d), reason)
		}
		if reason != "" {
			return ""
		}
		return datanodeName(d)
	})},
	{"volume not mounted", 3, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration := randomDuration(r, 300*time.Millisecond, 15*time.Second)
		d.Process.Kill()
		d.Dir = filepath.Join(f.cluster.Dir, fmt.Sprintf("mount-point-%d", d.ID))
		f.restartDatanode(d)
		loadgen.Sleep(ctx, duration)
		f.remount(d)
		return fmt.Sprintf("%s ran on an empty folder for %s, then on its own disk again", datanodeName(d), duration)
	})},
	{"full disk", 3, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration, restarts := randomDuration(r, 500*time.Millisecond, 12*time.Second), r.IntN(3) == 0
		f.fillDisk(d, true)
		if restarts {
			loadgen.Sleep(ctx, duration/2)
			d.Process.Kill()
			f.restartDatanode(d)
			f.fillDisk(d, true)
			loadgen.Sleep(ctx, duration/2)
		} else {
			loadgen.Sleep(ctx, duration)
		}
		f.freeDisk(d)
		return fmt.Sprintf("%s could write nothing for %s, restarted meanwhile: %t", datanodeName(d), duration, restarts)
	})},
	{"disk stays full", 1, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		d := f.reserveRandomNode(r)
		if d == nil {
			return ""
		}
		before := f.snapshotRegions(ctx)
		f.fillDisk(d, true)
		if f.tryLeaveFaultActive(ctx, d, before, f.fullDiskFault(d), maxLostNodes) {
			return datanodeName(d)
		}
		f.freeDisk(d)
		f.releaseNode(d)
		return ""
	}},
}

// remountTimeout limits how long remount waits for every region to have a complete replica on a
// real disk.
const remountTimeout = 3 * time.Minute

// remount ends a "volume not mounted" fault: it deletes d's temporary directory and restarts d on
// its real one. A migration may have put a region's only in-sync replica in the temporary
// directory. So remount first waits until every region has an in-sync, complete replica on a real
// disk.
func (f *faultInjector) remount(d *local.Datanode) {
	for began := time.Now(); ; {
		// Wait before killing d, because other datanodes can copy its replicas only while it runs.
		_ = f.runWhenRedundant(context.Background(), nil, regionSnapshot{}, rebuildRedundancyTimeout, func() {})
		d.Process.Kill()
		reason := f.removeDiskIfSafe(context.Background(), nil, regionSnapshot{}, func() {
			f.reportIfError(os.RemoveAll(d.Dir))
			d.Dir = f.realDataDir(d)
		})
		f.restartDatanode(d)
		if reason == "" || f.hasViolations() {
			return
		}
		if time.Since(began) > remountTimeout {
			f.reportViolation(fmt.Errorf("%s could not get its disk back for %s: %s", datanodeName(d), remountTimeout, reason))
			return
		}
		f.out.Print("  %s stays on an empty folder: %s", datanodeName(d), reason)
		loadgen.Sleep(context.Background(), 2*time.Second)
	}
}

// fullDiskFault returns a lastingFault for d's full disk. Undoing it frees the disk.
func (f *faultInjector) fullDiskFault(d *local.Datanode) lastingFault {
	return lastingFault{description: "without space", undo: func() { f.freeDisk(d) }}
}

func (f *faultInjector) fillDisk(d *local.Datanode, full bool) {
	if d.Process.CheckRunning() != nil {
		return
	}
	if full {
		f.allowExit(d.Process, exitOnFullDisk)
	} else {
		f.mu.Lock()
		f.diskFreedAt = time.Now()
		f.mu.Unlock()
	}
	// Ignore ESRCH, which means that the process has just exited. watchProcess reports unexpected
	// exits.
	if err := d.Process.SimulateFullDisk(full); err != nil && !errors.Is(err, syscall.ESRCH) {
		f.reportViolation(err)
	}
}

// freeDisk ends d's full-disk fault. If d has not finished starting, freeDisk also restarts it. A
// datanode that started on a full disk is bound to exit, possibly seconds later.
func (f *faultInjector) freeDisk(d *local.Datanode) {
	f.fillDisk(d, false)
	if f.hasStarted(d) {
		return
	}
	if err := d.Process.CheckRunning(); err != nil {
		lines := strings.Split(err.Error(), "\n")
		f.out.Print("  %s ended by itself: %s", datanodeName(d), lines[len(lines)-1])
	} else {
		f.out.Print("  %s has not finished its start, and is restarted", datanodeName(d))
	}
	d.Process.Kill()
	f.restartDatanode(d)
}

// hasStarted reports whether d passes its health check. From then on, a full disk can't make d
// exit.
func (f *faultInjector) hasStarted(d *local.Datanode) bool {
	conn, err := dialDatanode(d)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second+f.slack)
	defer cancel()
	resp, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{Service: tsdbpb.Datanode_ServiceDesc.ServiceName})
	return err == nil && resp.GetStatus() == healthpb.HealthCheckResponse_SERVING
}
