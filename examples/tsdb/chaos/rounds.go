package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// roundDuration is the length of a round of overlapping faults. A recovery phase follows each
	// round, and checks that all regions accept writes again.
	roundDuration = 45 * time.Second
	// headStart is the time before a round in which only tables change. A split needs all of its
	// datanodes, so few splits get beyond the copy during the round.
	headStart = 10 * time.Second
	// fullCoverageDuration is how long a run must last to inject every kind of fault.
	fullCoverageDuration = 5 * time.Minute
	// minRoundDuration is the minimum remaining run time for starting another round.
	minRoundDuration = 15 * time.Second
	// maxEmptyRounds is the number of rounds after which a run without a time limit fails if it
	// could not inject any fault.
	maxEmptyRounds = 2 * roundsPerMemberFault
	// recoveryTimeout is how long it may take after a round until every region accepts writes
	// again. It is the sum of these steps:
	//   - Processes start, and the members elect a metasrv leader. That takes 3 s.
	//   - The new metasrv leader waits for the leases that its predecessor has granted.
	//   - Up to two failovers follow, because the first elected replica may have just died. Each
	//     takes one lease.
	//   - A follower that is away leaves the in-sync set after 2 s.
	//   - A frontend gives up a datanode that hangs after 5 s.
	recoveryTimeout = 3*time.Second + 3*leaseDuration + 2*time.Second + 5*time.Second
)

// runRounds injects rounds of faults until ctx is done, and then undoes all faults. After each
// round, every region must accept writes again, even with some datanodes still down. A backup is
// restored after every third round and after the last.
func (f *faultInjector) runRounds(ctx context.Context) error {
	var delay time.Duration
	if slices.ContainsFunc(f.lanes, func(l *faultLane) bool { return l.changesTables }) {
		delay = headStart
	}
	for n := 0; ; n++ {
		round, end := context.WithTimeout(ctx, delay+roundDuration)
		roundEnd, _ := round.Deadline()
		f.recorder.beginRound(time.Until(roundEnd))
		var disturbing sync.WaitGroup
		for _, lane := range f.lanes {
			disturbing.Go(func() {
				if lane.changesTables || loadgen.Sleep(round, delay) {
					f.runLane(round, n, lane)
				}
			})
		}
		if f.client != nil {
			disturbing.Go(func() { f.watchOutages(round) })
		}
		disturbing.Wait()
		end()
		var err error
		if !f.hasViolations() {
			err = f.runRecoveryPhase(context.WithoutCancel(ctx), ctx.Err() == nil)
		}
		deadline, timed := ctx.Deadline()
		last := ctx.Err() != nil || timed && time.Until(deadline) < minRoundDuration
		if due := last || n%roundsPerMemberFault == roundsPerMemberFault-1; due && err == nil && !f.hasViolations() && len(f.restores.faults) > 0 {
			f.tryInject(context.WithoutCancel(ctx), f.restores, f.restores.next())
		}
		f.undoLastingFaults()
		if err != nil {
			return err
		}
		if last || ctx.Err() != nil {
			return f.injectRemainingFaults(context.WithoutCancel(ctx))
		}
		if !timed && n+1 >= maxEmptyRounds && f.totalInjected() == 0 {
			return fmt.Errorf("%s: no fault was possible in %d rounds", f.origin(), maxEmptyRounds)
		}
	}
}

// injectRemainingFaults ends a long run by injecting each kind of fault that was never possible
// during the rounds. With no other fault active, each should succeed.
func (f *faultInjector) injectRemainingFaults(ctx context.Context) error {
	if f.duration < fullCoverageDuration {
		return nil
	}
	for _, l := range f.allLanes() {
		for _, fault := range l.faults {
			for tries := 0; tries < 10 && !f.wasInjected(fault.name) && !f.hasViolations(); tries++ {
				f.recorder.beginRound(roundDuration)
				if f.tryInject(ctx, l, fault) {
					err := f.awaitWritesToAllRegions(ctx, time.Now())
					f.undoLastingFaults()
					if err != nil {
						return err
					}
				}
				loadgen.Sleep(ctx, time.Second)
			}
		}
	}
	return nil
}

// checkAllInjected returns an error if a long run has not injected every kind of fault.
func (f *faultInjector) checkAllInjected() error {
	if missing := f.uninjectedFaultNames(); f.duration >= fullCoverageDuration && len(missing) > 0 {
		return fmt.Errorf("%s: faults that were never made in %s: %s", f.origin(), f.duration, strings.Join(missing, ", "))
	}
	return nil
}

// runRecoveryPhase waits until all regions accept writes again. If timeLeft is true, it then
// injects one of recoveryFaults.
func (f *faultInjector) runRecoveryPhase(ctx context.Context, timeLeft bool) error {
	if err := f.awaitWritesToAllRegions(ctx, time.Now()); err != nil || !timeLeft || f.hasViolations() || len(f.recoveries.faults) == 0 {
		return err
	}
	f.tryInject(ctx, f.recoveries, f.recoveries.next())
	return nil
}

// awaitWritesToAllRegions waits until every region has acknowledged a write after since.
func (f *faultInjector) awaitWritesToAllRegions(ctx context.Context, since time.Time) error {
	for {
		if _, err := f.readJournals(); err != nil {
			return err
		}
		waiting := f.regionsWithoutWrites(since)
		if len(waiting) == 0 {
			f.out.Print("recovery phase: every region was written again after %s%s", time.Since(since).Round(100*time.Millisecond), f.describeLastingFaults())
			return nil
		}
		if within := recoveryTimeout + f.slack; time.Since(since) > within {
			return fmt.Errorf("%s: not written again %s after a round%s: %s", f.origin(), within, f.describeLastingFaults(), f.describeRegions(ctx, waiting))
		}
		if !loadgen.Sleep(ctx, 100*time.Millisecond) || f.hasViolations() {
			return nil
		}
	}
}

// regionsWithoutWrites returns the regions that have acknowledged no write after since.
func (f *faultInjector) regionsWithoutWrites(since time.Time) (waiting []uint64) {
	for _, region := range f.routes.regionIDs() {
		if !f.journalIndex.lastAck(region).After(since) {
			waiting = append(waiting, region)
		}
	}
	return waiting
}

// describeLastingFaults lists the datanode faults that are still active, as a suffix for log
// messages.
func (f *faultInjector) describeLastingFaults() string {
	f.lastingMu.Lock()
	defer f.lastingMu.Unlock()
	text := ""
	for _, l := range f.lasting {
		text += fmt.Sprintf(", while %s is %s", datanodeName(l.node), l.description)
	}
	return text
}

// describeRegions formats metasrv's view of the given regions for an error message.
func (f *faultInjector) describeRegions(ctx context.Context, ids []uint64) string {
	now := f.snapshotRegions(ctx)
	var parts []string
	for _, id := range ids {
		var replicas []string
		for _, p := range now[id].GetReplicas() {
			text := describeReplica(p)
			if f.journalIndex.hasAllAckedWrites(id, p.GetReplicaId()) {
				text += " complete"
			}
			replicas = append(replicas, text)
		}
		parts = append(parts, fmt.Sprintf("region %d, epoch %d, [%s]: %s", id, now[id].GetLeaderEpoch(), strings.Join(replicas, "; "), now[id].GetProblem()))
	}
	return strings.Join(parts, "\n  ")
}

// describeNodes formats each node's state and the running procedures for an error message.
func (f *faultInjector) describeNodes(ctx context.Context) string {
	nodes, err := f.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
	if err != nil {
		return err.Error()
	}
	text := ""
	for _, n := range nodes.GetNodes() {
		text += fmt.Sprintf("  node %d, %s, %d replicas: %s\n", n.GetPeer().GetId(), n.GetState(), n.GetReplicas(), n.GetProblem())
	}
	running, err := f.client.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
	if err != nil {
		return text + err.Error()
	}
	for _, p := range running.GetProcedures() {
		text += fmt.Sprintf("  procedure %d: %s\n", p.GetProcedureId(), p)
	}
	return text
}

func describeReplica(p *metasrvpb.Replica) string {
	text := fmt.Sprintf("replica %d on d%d", p.GetReplicaId(), p.GetPeer().GetId())
	for _, c := range []struct {
		is   bool
		what string
	}{
		{p.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, " leads"},
		{p.GetInSync(), " in sync"},
		{p.GetLost(), " lost"},
		{p.GetStat() == nil, " not reported"},
	} {
		if c.is {
			text += c.what
		}
	}
	return text
}
