package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// rebuiltWithin is how long metasrv may take to rebuild the replicas of two datanodes. metasrv
// begins after repairAfter, which is 10 s. Then it rebuilds 8 replicas at the same time, which
// takes a few seconds. There are up to 24 replicas.
const rebuiltWithin = 40 * time.Second

// creationPause is how long metasrv gives a datanode no replica after it has failed to create one.
const creationPause = time.Minute

// calmFaults happen in the calm after a storm. Each calm has one of them and no other new faults.
// So the run can check how long metasrv takes to recover.
var calmFaults = []fault{
	{"datanode dies in the calm", 1, inCalm(func(ctx context.Context, f *faults, r *rand.Rand) error {
		return f.dieInTurn(ctx, r, 1)
	})},
	{"three datanodes die in turn", 1, inCalm(func(ctx context.Context, f *faults, r *rand.Rand) error {
		f.recover()
		return f.dieInTurn(ctx, r, 3)
	})},
	{"rebuild beside a full disk", 1, inCalm(func(ctx context.Context, f *faults, r *rand.Rand) error {
		f.recover()
		return f.rebuild(ctx, r)
	})},
}

// errNotPossible means that no datanode could be taken out of service for a fault.
var errNotPossible = errors.New("the fault is not possible now")

// inCalm makes a fault from a function that returns errNotPossible, or an error if metasrv doesn't
// recover in time.
func inCalm(do func(context.Context, *faults, *rand.Rand) error) func(context.Context, *faults, *rand.Rand) string {
	return func(ctx context.Context, f *faults, r *rand.Rand) string {
		switch err := do(ctx, f, r); {
		case errors.Is(err, errNotPossible):
			return ""
		case err != nil:
			f.violated(err)
		}
		return "done"
	}
}

// dieInTurn kills n datanodes, which stay dead. It kills the next datanode as soon as all regions
// accept writes again.
func (f *faults) dieInTurn(ctx context.Context, r *rand.Rand, n int) error {
	for i := range n {
		died := f.end(ctx, r, max(n, mostAway), f.dead, func(d *local.Datanode) { d.Process.Kill() })
		if died.IsZero() && i == 0 {
			return errNotPossible
		}
		if died.IsZero() {
			return nil
		}
		if err := f.written(ctx, died); err != nil {
			return err
		}
	}
	return nil
}

// rebuild fills the disk of one datanode and kills another datanode. metasrv must rebuild the
// replicas of both on the other datanodes. It must not choose the datanode with the full disk,
// although that datanode has the fewest replicas.
func (f *faults) rebuild(ctx context.Context, r *rand.Rand) error {
	if f.end(ctx, r, mostAway, f.withoutSpace, func(d *local.Datanode) { f.fillDisk(d, true) }).IsZero() {
		return errNotPossible
	}
	died := f.end(ctx, r, mostAway, f.dead, func(d *local.Datanode) { d.Process.Kill() })
	if died.IsZero() {
		return errNotPossible
	}
	f.mu.Lock()
	// The only spare datanode may have had a full disk in the storm.
	paused := max(0, f.freed.Add(creationPause).Sub(died)).Round(time.Second)
	f.mu.Unlock()
	for {
		why := f.unbuilt(ctx)
		if why == "" {
			f.out.Print("calm: every region got its replicas back after %s%s", time.Since(died).Round(100*time.Millisecond), f.without())
			return nil
		}
		if within := paused + rebuiltWithin + f.slack; time.Since(died) > within {
			return fmt.Errorf("seed %d: not rebuilt within %s%s: %s\n%s", f.seed, within, f.without(), why, f.nodeProblems(ctx))
		}
		if !loadgen.Sleep(ctx, 200*time.Millisecond) || f.hasViolations() {
			return nil
		}
	}
}

// end takes a datanode out of service until the calm is over. First it waits until every region can
// do without the datanode. It returns the time of the fault, or the zero time if the datanode had
// to stay in service.
func (f *faults) end(
	ctx context.Context, r *rand.Rand, most int, as func(*local.Datanode) lasting, do func(*local.Datanode),
) (at time.Time) {
	if f.awayCount() >= most {
		return at
	}
	d := f.take(r)
	if d == nil {
		return at
	}
	if why := f.whenSpare(ctx, d, nil, calmPatience, func() {}); why != "" {
		f.out.Print("  calm: %s goes on: %s", datanodeName(d), why)
		f.give(d)
		return at
	}
	before, began, l := f.sets(ctx), time.Now(), as(d)
	do(d)
	if f.stay(ctx, d, before, l, most) {
		f.out.Print("  calm: %s is %s", datanodeName(d), l.what)
		return began
	}
	l.end()
	f.give(d)
	return at
}

// unbuilt returns a description of a region that lacks replicas on working datanodes, or "".
func (f *faults) unbuilt(ctx context.Context) string {
	now := f.sets(ctx)
	if now == nil {
		return "metasrv does not answer"
	}
	f.losing.Lock()
	defer f.losing.Unlock()
	for id, r := range now {
		there := 0
		for _, p := range r.GetReplicas() {
			if p.GetInSync() && !f.isAway(p) {
				there++
			}
		}
		if all := wanted(r.GetTableName().GetTableName()); there < all {
			return fmt.Sprintf("region %d has %d of %d replicas in sync: %s", id, there, all, r.GetProblem())
		}
	}
	return ""
}

// isAway reports whether a replica is on a datanode that stays disturbed. losing is held.
func (f *faults) isAway(p *metasrvpb.Replica) bool {
	for _, l := range f.lasting {
		if l.node.ID == p.GetPeer().GetId() {
			return true
		}
	}
	return false
}
