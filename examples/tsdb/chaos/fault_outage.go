package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// checkMetasrvOutage kills all members for several leases. Every region must be written without
// them, before and after partitions among the datanodes. One datanode is then cut off and dies, so
// that any write which only it has acknowledged is lost when the members return.
func (f *faultInjector) checkMetasrvOutage(ctx context.Context, r *rand.Rand) error {
	f.undoLastingFaults()
	// A region waits if metasrv dies in its handover.
	if err := f.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_OFF); err != nil {
		return err
	}
	defer func() { f.reportIfError(f.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_AUTO)) }()
	if err := f.awaitFullRecovery(ctx); err != nil || f.hasViolations() {
		return err
	}
	loadgen.Sleep(ctx, leaseDuration)
	f.killAllMembers()
	began := time.Now()
	f.out.Print("  recovery phase: all members are dead")
	loadgen.Sleep(ctx, 2*leaseDuration)
	err := f.awaitWritesToAllRegions(ctx, time.Now())

	nodes := f.cluster.Datanodes
	names := f.datanodeNames()
	for range 3 {
		f.partitionNetwork(ctx, randomDuration(r, time.Second, 6*time.Second), names[r.IntN(len(names))], names[r.IntN(len(names)):], true, r.IntN(2) == 0)
	}
	if err == nil {
		err = f.awaitWritesToAllRegions(ctx, time.Now())
	}

	victim := nodes[r.IntN(len(nodes))]
	var partition sync.WaitGroup
	partition.Go(func() { f.partitionNetwork(ctx, 3*leaseDuration, datanodeName(victim), names, true, true) })
	loadgen.Sleep(ctx, 2*leaseDuration)
	victim.Process.Kill()
	partition.Wait()
	defer f.restartDatanode(victim)
	f.restartAllMembers()
	f.out.Print("  recovery phase: the members return after %s, and %s is dead", time.Since(began).Round(time.Second), datanodeName(victim))
	if err != nil {
		return fmt.Errorf("without metasrv: %w", err)
	}
	return f.awaitWritesToAllRegions(ctx, time.Now())
}
