package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// rebuildTimeout is how long metasrv may take to rebuild the replicas of two datanodes (at most
// 24). It allows for repairAfter (10 s), plus a few seconds for each batch of 8 replicas.
const rebuildTimeout = 40 * time.Second

// creationBackoff is how long metasrv avoids a datanode that has failed to create a replica.
const creationBackoff = time.Minute

// recoveryFaults are injected one at a time between rounds, so that the recovery time can be
// checked without interference.
var recoveryFaults = []fault{
	{"metasrv outage", 2, recoveryFault(func(ctx context.Context, f *faultInjector, r *rand.Rand) error {
		return f.checkMetasrvOutage(ctx, r)
	})},
	{"datanode dies in the recovery phase", 1, recoveryFault(func(ctx context.Context, f *faultInjector, r *rand.Rand) error {
		return f.killSequentially(ctx, r, 1)
	})},
	{"three datanodes die in turn", 1, recoveryFault(func(ctx context.Context, f *faultInjector, r *rand.Rand) error {
		f.undoLastingFaults()
		return f.killSequentially(ctx, r, 3)
	})},
	{"rebuild beside a full disk", 1, recoveryFault(func(ctx context.Context, f *faultInjector, r *rand.Rand) error {
		f.undoLastingFaults()
		return f.checkRebuildAvoidsFullDisk(ctx, r)
	})},
}

// errFaultNotPossible means that no datanode could be taken out of service for a fault.
var errFaultNotPossible = errors.New("the fault is not possible now")

// recoveryFault adapts the given function to the signature of fault.inject. If the function returns
// errFaultNotPossible, the fault is skipped. Any other error is reported as a violation.
func recoveryFault(do func(context.Context, *faultInjector, *rand.Rand) error) func(context.Context, *faultInjector, *rand.Rand) string {
	return func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		switch err := do(ctx, f, r); {
		case errors.Is(err, errFaultNotPossible):
			return ""
		case err != nil:
			f.reportViolation(err)
		}
		return "done"
	}
}

// killSequentially kills up to n datanodes without restarting them. After each kill it waits until
// all regions accept writes again.
func (f *faultInjector) killSequentially(ctx context.Context, r *rand.Rand, n int) error {
	for i := range n {
		died := f.disableNode(ctx, r, max(n, maxLostNodes), f.deadNodeFault, func(d *local.Datanode) { d.Process.Kill() })
		if died.IsZero() && i == 0 {
			return errFaultNotPossible
		}
		if died.IsZero() {
			return nil
		}
		if err := f.awaitWritesToAllRegions(ctx, died); err != nil {
			return err
		}
	}
	return nil
}

// checkRebuildAvoidsFullDisk fills the disk of one datanode and kills another datanode. metasrv
// must rebuild the replicas of both on the other datanodes. It must not choose the datanode with
// the full disk, although that datanode has the fewest replicas.
func (f *faultInjector) checkRebuildAvoidsFullDisk(ctx context.Context, r *rand.Rand) error {
	if f.disableNode(ctx, r, maxLostNodes, f.fullDiskFault, func(d *local.Datanode) { f.fillDisk(d, true) }).IsZero() {
		return errFaultNotPossible
	}
	died := f.disableNode(ctx, r, maxLostNodes, f.deadNodeFault, func(d *local.Datanode) { d.Process.Kill() })
	if died.IsZero() {
		return errFaultNotPossible
	}
	f.mu.Lock()
	// metasrv avoids a datanode for creationBackoff after its disk was full. That datanode may be
	// the only possible target, so extend the deadline by the remaining backoff.
	paused := max(0, f.diskFreedAt.Add(creationBackoff).Sub(died)).Round(time.Second)
	f.mu.Unlock()
	for {
		reason := f.describeUnderReplicated(ctx)
		if reason == "" {
			f.out.Print("recovery phase: every region got its replicas back after %s%s", time.Since(died).Round(100*time.Millisecond), f.describeLastingFaults())
			return nil
		}
		if f.hasProbation(ctx) {
			paused = max(paused, min(time.Since(died), maxProbation))
		}
		if within := paused + rebuildTimeout + f.slack; time.Since(died) > within {
			return fmt.Errorf("%s: not rebuilt within %s%s: %s\n%s", f.origin(), within, f.describeLastingFaults(), reason, f.describeNodes(ctx))
		}
		if !loadgen.Sleep(ctx, 200*time.Millisecond) || f.hasViolations() {
			return nil
		}
	}
}

// disableNode injects a fault into a random datanode and keeps it until the recovery phase is over.
// It first waits until every region has a complete replica elsewhere. It returns the injection
// time, or the zero time if the fault was not possible.
func (f *faultInjector) disableNode(
	ctx context.Context, r *rand.Rand, maxAway int, newFault func(*local.Datanode) lastingFault, do func(*local.Datanode),
) (at time.Time) {
	if f.lastingFaultCount() >= maxAway {
		return at
	}
	d := f.reserveRandomNode(r)
	if d == nil {
		return at
	}
	if reason := f.runWhenRedundant(ctx, d, nil, rebuildRedundancyTimeout, func() {}); reason != "" {
		f.out.Print("  recovery phase: %s goes on: %s", datanodeName(d), reason)
		f.releaseNode(d)
		return at
	}
	before, began, l := f.snapshotRegions(ctx), time.Now(), newFault(d)
	do(d)
	if f.tryLeaveFaultActive(ctx, d, before, l, maxAway) {
		f.out.Print("  recovery phase: %s is %s", datanodeName(d), l.description)
		return began
	}
	l.undo()
	f.releaseNode(d)
	return at
}

// describeUnderReplicated returns a description of a region that lacks replicas on working
// datanodes, or "".
func (f *faultInjector) describeUnderReplicated(ctx context.Context) string {
	now := f.snapshotRegions(ctx)
	if now == nil {
		return "metasrv does not respond"
	}
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	for id, r := range now {
		there := 0
		for _, p := range r.GetReplicas() {
			if p.GetInSync() && !f.isOnFaultyNode(p) {
				there++
			}
		}
		if all := replicaCount(r.GetTableName().GetTableName()); there < all {
			return fmt.Sprintf("region %d has %d of %d replicas in sync: %s", id, there, all, r.GetProblem())
		}
	}
	return ""
}

// isOnFaultyNode reports whether replica p is on a datanode with a lasting fault. The caller holds
// lastingMu.
func (f *faultInjector) isOnFaultyNode(p *metasrvpb.Replica) bool {
	return slices.ContainsFunc(f.lasting, func(l lastingFault) bool { return l.node.ID == p.GetPeer().GetId() })
}
