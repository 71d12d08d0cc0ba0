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

// fullDisks has the names of the faults that need FillDisk.
const fullDisks = "full disk,disk stays full,rebuild beside a full disk"

// diskFaults are the faults of datanodes' disks.
var diskFaults = []fault{
	{"empty disk", 2, onDatanode(func(ctx context.Context, f *injector, d *local.Datanode, _ *rand.Rand) string {
		before := f.snapshotRegions(ctx)
		d.Process.Kill()
		defer f.restart(d)
		why := f.loseDisk(ctx, d, before, func() {
			f.check(os.RemoveAll(d.Dir))
			f.diskEmptied.Store(true)
		})
		if why != "" && ctx.Err() == nil {
			f.out.Print("  %s keeps its disk: %s", datanodeName(d), why)
		}
		if why != "" {
			return ""
		}
		return datanodeName(d)
	})},
	{"volume not mounted", 3, onDatanode(func(ctx context.Context, f *injector, d *local.Datanode, r *rand.Rand) string {
		lasts := randomDuration(r, 300*time.Millisecond, 15*time.Second)
		d.Process.Kill()
		d.Dir = filepath.Join(f.cluster.Dir, fmt.Sprintf("mount-point-%d", d.ID))
		f.restart(d)
		loadgen.Sleep(ctx, lasts)
		f.remount(d)
		return fmt.Sprintf("%s ran on an empty folder for %s, then on its own disk again", datanodeName(d), lasts)
	})},
	{"full disk", 3, onDatanode(func(ctx context.Context, f *injector, d *local.Datanode, r *rand.Rand) string {
		lasts, restarts := randomDuration(r, 500*time.Millisecond, 12*time.Second), r.IntN(3) == 0
		f.fillDisk(d, true)
		if restarts {
			loadgen.Sleep(ctx, lasts/2)
			d.Process.Kill()
			f.restart(d)
			f.fillDisk(d, true)
			loadgen.Sleep(ctx, lasts/2)
		} else {
			loadgen.Sleep(ctx, lasts)
		}
		f.freeDisk(d)
		return fmt.Sprintf("%s could write nothing for %s, restarted meanwhile: %t", datanodeName(d), lasts, restarts)
	})},
	{"disk stays full", 1, func(ctx context.Context, f *injector, r *rand.Rand) string {
		d := f.reserveRandomNode(r)
		if d == nil {
			return ""
		}
		before := f.snapshotRegions(ctx)
		f.fillDisk(d, true)
		if f.keepFaulty(ctx, d, before, f.fullDiskFault(d), maxLostNodes) {
			return datanodeName(d)
		}
		f.freeDisk(d)
		f.releaseNode(d)
		return ""
	}},
}

// remountTimeout is how long metasrv may take until every region has a complete copy on a disk.
const remountTimeout = 3 * time.Minute

// remount restarts a datanode on its own disk. It deletes the replicas that the datanode has
// created in the empty folder. So each region must first have a complete copy on the disk of a
// datanode. The copy must be in sync now: since the fault began, a migration to the empty folder
// may have left no other replica in the in-sync set.
func (f *injector) remount(d *local.Datanode) {
	for began := time.Now(); ; {
		// The other datanodes can copy the replicas only while this one runs.
		_ = f.whenRedundant(context.Background(), nil, regionSnapshot{}, rebuildRedundancyTimeout, func() {})
		d.Process.Kill()
		why := f.loseDisk(context.Background(), nil, regionSnapshot{}, func() {
			f.check(os.RemoveAll(d.Dir))
			d.Dir = f.folder(d)
		})
		f.restart(d)
		if why == "" || f.hasViolations() {
			return
		}
		if time.Since(began) > remountTimeout {
			f.reportViolation(fmt.Errorf("%s could not get its disk back for %s: %s", datanodeName(d), remountTimeout, why))
			return
		}
		f.out.Print("  %s stays on an empty folder: %s", datanodeName(d), why)
		loadgen.Sleep(context.Background(), 2*time.Second)
	}
}

// fullDiskFault returns the lasting fault of a full disk. The disk has space again after the
// recovery phase.
func (f *injector) fullDiskFault(d *local.Datanode) lastingFault {
	return lastingFault{what: "without space", undo: func() { f.freeDisk(d) }}
}

func (f *injector) fillDisk(d *local.Datanode, full bool) {
	if d.Process.Running() != nil {
		return
	}
	if full {
		f.allowExit(d.Process, exitOnFullDisk)
	} else {
		f.mu.Lock()
		f.diskFreedAt = time.Now()
		f.mu.Unlock()
	}
	// FillDisk fails if the process has just exited. The goroutine that waits for the process
	// reports that exit.
	if err := d.Process.FillDisk(full); err != nil && !errors.Is(err, syscall.ESRCH) {
		f.reportViolation(err)
	}
}

// freeDisk frees the disk of a datanode. A datanode refuses to start on a full disk, so freeDisk
// restarts it, like a supervisor. It also restarts a datanode that is still starting. That datanode
// may have seen the full disk already, and a slow sync may delay its end by seconds.
func (f *injector) freeDisk(d *local.Datanode) {
	f.fillDisk(d, false)
	if f.hasStarted(d) {
		return
	}
	if err := d.Process.Running(); err != nil {
		lines := strings.Split(err.Error(), "\n")
		f.out.Print("  %s ended by itself: %s", datanodeName(d), lines[len(lines)-1])
	} else {
		f.out.Print("  %s has not finished its start, and is restarted", datanodeName(d))
	}
	d.Process.Kill()
	f.restart(d)
}

// hasStarted reports whether a datanode passes its health check. A full disk can end a datanode
// only before the datanode passes this check.
func (f *injector) hasStarted(d *local.Datanode) bool {
	conn, err := dial(d)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second+f.slack)
	defer cancel()
	resp, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{Service: tsdbpb.Datanode_ServiceDesc.ServiceName})
	return err == nil && resp.GetStatus() == healthpb.HealthCheckResponse_SERVING
}
