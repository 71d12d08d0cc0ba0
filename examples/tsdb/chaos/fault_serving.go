package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/examples/tsdb/internal/nodefault"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// maxUnnamedOutage is how long a region may take no writes before metasrv must name it.
const maxUnnamedOutage = 30 * time.Second

// servingFaults returns the faults of a datanode that keeps sending heartbeats.
func servingFaults() (faults []fault) {
	for _, kind := range nodefault.All() {
		faults = append(faults, fault{kind.Name, 1, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
			duration := randomDuration(r, 2*time.Second, maxUnnamedOutage+10*time.Second)
			if d.ReleaseBinary != "" || !f.hasStarted(d) {
				return ""
			}
			undo, err := kind.Inject(f.targetOf(d))
			if err != nil {
				f.out.Print("  %s is not possible on %s: %v", kind.Name, datanodeName(d), err)
				return ""
			}
			began := time.Now()
			loadgen.Sleep(ctx, duration)
			f.reportIfError(undo())
			return fmt.Sprintf("%s for %s", datanodeName(d), time.Since(began).Round(time.Millisecond))
		})})
	}
	return faults
}

func (f *faultInjector) targetOf(d *local.Datanode) nodefault.Target {
	return nodefault.Target{
		Datanode: d, Links: f.links, Name: datanodeName(d),
		Peers: f.datanodeNames(), Frontends: f.frontendNames(),
		Restart: func() { f.restartDatanode(d) }, ExpectCrash: func() { f.allowExit(d.Process, exitBySignal) },
	}
}

// watchOutages checks until ctx is done that metasrv names a problem while regions take no writes.
// A statement waits for all of its regions, so one named region explains the others.
func (f *faultInjector) watchOutages(ctx context.Context) {
	const maxMisses = 5 // a new metasrv leader needs some seconds to find out
	for misses := 0; loadgen.Sleep(ctx, time.Second); {
		regions := f.snapshotRegions(ctx)
		_, err := f.readJournals()
		waiting := slices.DeleteFunc(f.regionsWithoutWrites(time.Now().Add(-maxUnnamedOutage-f.slack)), func(id uint64) bool {
			return regions[id] == nil || f.journalIndex.lastAck(id).IsZero()
		})
		if err != nil || len(waiting) == 0 || slices.ContainsFunc(waiting, func(id uint64) bool { return regions[id].GetProblem() != "" }) {
			misses = 0
		} else if misses++; misses == maxMisses {
			f.reportViolation(fmt.Errorf("not written for %s, and not named as a problem: %s", maxUnnamedOutage, f.describeRegions(ctx, waiting)))
		}
	}
}
