package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// stormLasts is the duration of a storm. In a storm, faults overlap. After it comes a calm, in
	// which the run checks that all regions accept writes again.
	stormLasts = 45 * time.Second
	// everyFault is how long a run must last to make every kind of fault.
	everyFault = 5 * time.Minute
	// shortestStorm is the minimum duration of another storm.
	shortestStorm = 15 * time.Second
	// fruitlessStorms is the number of storms after which a run that counts faults gives up, if it
	// has made none.
	fruitlessStorms = 2 * memberStorms
	// writtenWithin is how long it may take after a storm until every region accepts writes again.
	// It is the sum of these steps:
	//   - Processes start, and the members elect a metasrv leader. That takes 3 s.
	//   - The new metasrv leader waits for the leases that its predecessor has granted.
	//   - Up to two failovers follow, because the first elected replica may have just died. Each
	//     takes one lease.
	//   - A follower that is away leaves the in-sync set after 2 s.
	//   - A frontend gives up a datanode that hangs after 5 s.
	writtenWithin = 3*time.Second + 3*lease + 2*time.Second + 5*time.Second
)

// storms disturbs the cluster until ctx ends, and undoes all faults. After each storm, every region
// must accept writes again, although some datanodes stay disturbed. A backup is restored after
// every third storm, and after the last one.
func (f *faults) storms(ctx context.Context) error {
	for n := 0; ; n++ {
		storm, end := context.WithTimeout(ctx, stormLasts)
		var disturbing sync.WaitGroup
		for _, lane := range f.lanes {
			disturbing.Go(func() { f.run(storm, n, lane) })
		}
		disturbing.Wait()
		end()
		var err error
		if !f.hasViolations() {
			err = f.calm(context.WithoutCancel(ctx), ctx.Err() == nil)
		}
		deadline, timed := ctx.Deadline()
		last := ctx.Err() != nil || timed && time.Until(deadline) < shortestStorm
		if due := last || n%memberStorms == memberStorms-1; due && err == nil && !f.hasViolations() && len(f.restores.faults) > 0 {
			f.try(context.WithoutCancel(ctx), f.restores, f.restores.next())
		}
		f.recover()
		if err != nil {
			return err
		}
		if last || ctx.Err() != nil {
			return f.makeMissing(context.WithoutCancel(ctx))
		}
		if !timed && n+1 >= fruitlessStorms && f.total() == 0 {
			return fmt.Errorf("seed %d: no fault was possible in %d storms", f.seed, fruitlessStorms)
		}
	}
}

// makeMissing makes the faults that were never possible during the storms of a long run. They are
// possible now, because nothing else is disturbed.
func (f *faults) makeMissing(ctx context.Context) error {
	if f.duration < everyFault {
		return nil
	}
	for _, l := range f.allLanes() {
		for _, fault := range l.faults {
			for tries := 0; tries < 10 && !f.wasMade(fault.name) && !f.hasViolations(); tries++ {
				if f.try(ctx, l, fault) {
					err := f.written(ctx, time.Now())
					f.recover()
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

// complete returns an error if a long run has not made every kind of fault. Such a run proves less
// than it claims.
func (f *faults) complete() error {
	if missing := f.missing(); f.duration >= everyFault && len(missing) > 0 {
		return fmt.Errorf("seed %d: faults that were never made in %s: %s", f.seed, f.duration, strings.Join(missing, ", "))
	}
	return nil
}

// calm waits until all regions accept writes again. If there is time left, it then makes one more
// fault.
func (f *faults) calm(ctx context.Context, timeLeft bool) error {
	if err := f.written(ctx, time.Now()); err != nil || !timeLeft || f.hasViolations() || len(f.calms.faults) == 0 {
		return err
	}
	if next := f.calms.next(); next.make(ctx, f, f.calms.random) != "" {
		f.note(next.name)
	}
	return nil
}

// written waits until every region has acknowledged a write after since.
func (f *faults) written(ctx context.Context, since time.Time) error {
	for {
		if _, err := f.journals(); err != nil {
			return err
		}
		waiting := f.unwritten(since)
		if len(waiting) == 0 {
			f.out.Print("calm: every region was written again after %s%s", time.Since(since).Round(100*time.Millisecond), f.without())
			return nil
		}
		if within := writtenWithin + f.slack; time.Since(since) > within {
			return fmt.Errorf("seed %d: not written again %s after a storm%s: %s", f.seed, within, f.without(), f.describe(ctx, waiting))
		}
		if !loadgen.Sleep(ctx, 100*time.Millisecond) || f.hasViolations() {
			return nil
		}
	}
}

// unwritten returns the regions that have acknowledged no write after since.
func (f *faults) unwritten(since time.Time) (waiting []uint64) {
	for _, region := range f.tables {
		if !f.record.lastAck(region).After(since) {
			waiting = append(waiting, region)
		}
	}
	return waiting
}

// without returns a description of the datanodes that stay disturbed.
func (f *faults) without() string {
	f.losing.Lock()
	defer f.losing.Unlock()
	text := ""
	for _, l := range f.lasting {
		text += fmt.Sprintf(", while %s is %s", datanodeName(l.node), l.what)
	}
	return text
}

// describe returns metasrv's view of the given regions.
func (f *faults) describe(ctx context.Context, ids []uint64) string {
	now := f.sets(ctx)
	var parts []string
	for _, id := range ids {
		var replicas []string
		for _, p := range now[id].GetReplicas() {
			text := describeReplica(p)
			if f.record.isComplete(id, p.GetReplicaId()) {
				text += " complete"
			}
			replicas = append(replicas, text)
		}
		parts = append(parts, fmt.Sprintf("region %d, epoch %d, [%s]: %s", id, now[id].GetLeaderEpoch(), strings.Join(replicas, "; "), now[id].GetProblem()))
	}
	return strings.Join(parts, "\n  ")
}

// nodeProblems returns what metasrv says about each datanode, and which procedures run.
func (f *faults) nodeProblems(ctx context.Context) string {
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
