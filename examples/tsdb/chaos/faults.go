package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/proc"
)

// fault is one kind of fault. inject blocks until the fault is undone, or is registered as a
// lastingFault to be undone later. It returns a log description, or "" if the fault was not
// possible.
type fault struct {
	name   string
	weight int
	inject func(ctx context.Context, f *faultInjector, r *rand.Rand) string
}

// faultInjector injects faults into the cluster.
type faultInjector struct {
	*chaosRun
	lanes []*faultLane
	// recoveries supplies the single fault that is injected in each recovery phase, between rounds.
	recoveries *faultLane
	// restores supplies the backup restores, which follow a recovery phase.
	restores *faultLane
	recorder scheduleRecorder
	// memberFaultMu serializes faults that affect metasrv members.
	memberFaultMu sync.Mutex
	// replacedMembers counts the replaced members, to generate unique member ids.
	replacedMembers int
	// lastingMu guards lasting. It is also held from a redundancy check until the replica is
	// destroyed, so that two faults can't each rely on the other's replica.
	lastingMu sync.Mutex
	// lasting holds the faults that stay active until the next recovery phase ends.
	lasting []lastingFault
	// diskEmptied is true if a datanode's disk was wiped since the last restore.
	diskEmptied atomic.Bool

	mu       sync.Mutex
	injected map[string]int
	// reserved is the set of datanodes that are reserved by a fault.
	reserved map[*local.Datanode]bool
	// diskFreedAt is when the last full-disk fault ended.
	diskFreedAt time.Time
}

func newFaultInjector(c *chaosRun) *faultInjector {
	f := &faultInjector{chaosRun: c, injected: map[string]int{}, reserved: map[*local.Datanode]bool{}}
	f.recoveries = &faultLane{name: "recovery phase", faults: recoveryFaults}
	f.restores = &faultLane{name: "restore", faults: restoreFaults}
	for i, l := range []*faultLane{
		{name: "datanode", meanPause: time.Second, faults: slices.Concat(datanodeFaults, datanodeAddressFaults)},
		{name: "second datanode", meanPause: 4 * time.Second, faults: datanodeFaults},
		{name: "member", meanPause: 3 * time.Second, faults: slices.Concat(memberFaults, memberAddressFaults), exclusive: &f.memberFaultMu},
		{name: "frontend", meanPause: 20 * time.Second, faults: frontendFaults},
		{name: "operator", meanPause: 3 * time.Second, faults: operatorFaults},
		{name: "several at once", meanPause: time.Second, faults: combinedFaults},
		{name: "disk", meanPause: 2 * time.Second, faults: diskFaults},
		f.recoveries,
		{name: "backup", meanPause: 15 * time.Second, faults: backupFaults},
		f.restores,
		{name: "range", meanPause: time.Second / 2, faults: rangeFaults, changesTables: true},
		{name: "hash", meanPause: 2 * time.Second, faults: hashFaults, changesTables: true},
		{name: "catalog", meanPause: 2 * time.Second, faults: catalogFaults, changesTables: true},
		{name: "serving", meanPause: 2 * time.Second, faults: servingFaults()},
	} {
		l.faults = filterFaults(l.faults, c.faultFilter)
		if c.hasOldDatanodes() { // they have no lease-free writes
			l.faults = slices.DeleteFunc(l.faults, func(f fault) bool { return f.name == "metasrv outage" })
		}
		l.random = rand.New(rand.NewPCG(c.seed, uint64(i)))
		if len(l.faults) > 0 && l != f.recoveries && l != f.restores {
			f.lanes = append(f.lanes, l)
		}
	}
	return f
}

// filterFaults returns the faults whose names start with one of the given comma-separated prefixes.
// An empty list selects all faults. Faults that this OS doesn't support are omitted.
func filterFaults(all []fault, only string) []fault {
	return slices.DeleteFunc(slices.Clone(all), func(f fault) bool {
		return !proc.CanSimulateFullDisk && matchesPrefix(f, fullDiskFaultNames) || only != "" && !matchesPrefix(f, only)
	})
}

func matchesPrefix(f fault, list string) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(name string) bool {
		return name != "" && strings.HasPrefix(f.name, name)
	})
}

// reserveRandomNode reserves a random datanode for a fault. It returns nil if all are already
// reserved.
func (f *faultInjector) reserveRandomNode(r *rand.Rand) *local.Datanode {
	first := r.IntN(len(f.cluster.Datanodes))
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.cluster.Datanodes {
		if d := f.cluster.Datanodes[(first+i)%len(f.cluster.Datanodes)]; !f.reserved[d] {
			f.reserved[d] = true
			return d
		}
	}
	return nil
}

// reserveNode reserves d for a fault. It returns false if d is already reserved.
func (f *faultInjector) reserveNode(d *local.Datanode) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	free := !f.reserved[d]
	f.reserved[d] = true
	return free
}

func (f *faultInjector) releaseNode(d *local.Datanode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.reserved, d)
}

// formatCounts formats the injection count of each kind of fault.
func (f *faultInjector) formatCounts() string {
	var parts []string
	f.forEachFault(func(name string, count int) { parts = append(parts, fmt.Sprintf("%s %d", name, count)) })
	return strings.Join(parts, ", ")
}

// uninjectedFaultNames returns the names of the faults that were never injected.
func (f *faultInjector) uninjectedFaultNames() (names []string) {
	f.forEachFault(func(name string, count int) {
		if count == 0 {
			names = append(names, name)
		}
	})
	return names
}

func (f *faultInjector) allLanes() []*faultLane {
	return append(slices.Clone(f.lanes), f.recoveries, f.restores)
}

// forEachFault calls fn once for each kind of fault.
func (f *faultInjector) forEachFault(fn func(name string, count int)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	seen := map[string]bool{}
	for _, l := range f.allLanes() {
		for _, fault := range l.faults {
			if !seen[fault.name] {
				fn(fault.name, f.injected[fault.name])
			}
			seen[fault.name] = true
		}
	}
}

// randomDuration returns a random duration between two bounds.
func randomDuration(r *rand.Rand, low, high time.Duration) time.Duration {
	return (low + time.Duration(r.Int64N(int64(high-low)))).Round(time.Millisecond)
}
