package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// combinedFaults hit several processes, timed to make recovery harder.
var combinedFaults = []fault{
	{"second datanode dies in a failover", 3, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		// The lease lasts 3 s, so with a gap of 0 to 5 s the second kill may come before, during or
		// after the first failover.
		first, second, gap := killPlan{staysDead: r.IntN(3) == 0}, killPlan{staysDead: r.IntN(2) == 0}, randomDuration(r, 0, 5*time.Second)
		first.downtime, second.downtime = randomDuration(r, 4*time.Second, 9*time.Second), randomDuration(r, 0, 7*time.Second)
		second.delay = gap
		return f.killDatanodes(ctx, r, first, second)
	}},
	{"power cut", 3, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		plans := make([]killPlan, 2+r.IntN(numDatanodes-1))
		for i := range plans {
			plans[i].downtime = randomDuration(r, 0, 7*time.Second)
		}
		plans[0].staysDead = r.IntN(3) > 0
		return f.killDatanodes(ctx, r, plans...)
	}},
	{"metasrv leader dies with a datanode", 3, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		f.memberFaultMu.Lock()
		defer f.memberFaultMu.Unlock()
		away, death := randomDuration(r, 0, 4*time.Second), killPlan{downtime: randomDuration(r, 0, 8*time.Second), staysDead: r.IntN(2) == 0}
		m := f.cluster.Leader(ctx)
		if m == nil {
			return ""
		}
		var member sync.WaitGroup
		defer member.Wait()
		death.onKill = func() {
			m.Kill()
			member.Go(func() {
				loadgen.Sleep(ctx, away)
				f.restartMember(m)
			})
		}
		what := f.killDatanodes(ctx, r, death)
		if what == "" {
			return ""
		}
		return fmt.Sprintf("%s was away for %s; %s", m.ID, away, what)
	}},
	{"target of a drain dies", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		d, away := f.reserveRandomNode(r), randomDuration(r, 0, 14*time.Second)
		if d == nil {
			return ""
		}
		defer f.releaseNode(d)
		var dying sync.WaitGroup
		defer dying.Wait()
		killed := ""
		drained := f.drain(ctx, d, func(p *metasrvpb.Procedure) {
			target := f.drainTarget(ctx, p)
			if killed != "" || target == nil || !f.reserveNode(target) {
				return
			}
			killed = datanodeName(target)
			target.Process.Kill()
			dying.Go(func() {
				loadgen.Sleep(ctx, away)
				f.restartDatanode(target)
				f.releaseNode(target)
			})
		})
		if killed == "" {
			return ""
		}
		return fmt.Sprintf("%s, which got replicas, was away for %s; drain of %s", killed, away, drained)
	}},
}

// killPlan describes when to kill one datanode and when to restart it.
type killPlan struct {
	// delay is how long to wait before killing the datanode.
	delay time.Duration
	// downtime is the time until the restart. If staysDead is set, the restart waits for the end of
	// the recovery phase.
	downtime  time.Duration
	staysDead bool
	// onKill is called when the datanode is killed. It may be nil.
	onKill func()
}

// staysDeadSuffix is the log suffix for a killed datanode that is not restarted in this round.
const staysDeadSuffix = "and stays dead"

// killDatanodes kills and restarts one fault-free datanode per plan. It returns a log description,
// or "" if too few datanodes were available.
func (f *faultInjector) killDatanodes(ctx context.Context, r *rand.Rand, plans ...killPlan) string {
	var victims []*local.Datanode
	for range plans {
		if d := f.reserveRandomNode(r); d != nil {
			victims = append(victims, d)
		}
	}
	if len(victims) < min(2, len(plans)) {
		for _, d := range victims {
			f.releaseNode(d)
		}
		return ""
	}
	parts := make([]string, len(victims))
	var dying sync.WaitGroup
	for i, d := range victims {
		dying.Go(func() { parts[i] = f.killDatanode(ctx, d, plans[i]) })
	}
	dying.Wait()
	return strings.Join(parts, ", ")
}

func (f *faultInjector) killDatanode(ctx context.Context, d *local.Datanode, plan killPlan) string {
	var before regionSnapshot
	if loadgen.Sleep(ctx, plan.delay); plan.staysDead {
		before = f.snapshotRegions(ctx)
	}
	if plan.onKill != nil {
		plan.onKill()
	}
	d.Process.Kill()
	died := time.Now()
	if plan.staysDead && f.tryLeaveFaultActive(ctx, d, before, f.deadNodeFault(d), maxLostNodes) {
		return fmt.Sprintf("%s died after %s, %s", datanodeName(d), plan.delay, staysDeadSuffix)
	}
	loadgen.Sleep(ctx, plan.downtime-time.Since(died))
	f.restartDatanode(d)
	f.releaseNode(d)
	return fmt.Sprintf("%s died after %s, and was away for %s", datanodeName(d), plan.delay, time.Since(died).Round(time.Millisecond))
}

// deadNodeFault returns a lastingFault for the killed datanode d. Undoing it restarts d.
func (f *faultInjector) deadNodeFault(d *local.Datanode) lastingFault {
	return lastingFault{description: "dead", undo: func() { f.restartDatanode(d) }}
}

// drainTarget returns a datanode that is receiving a replica because of a drain, or nil.
func (f *faultInjector) drainTarget(ctx context.Context, drain *metasrvpb.Procedure) *local.Datanode {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	resp, err := f.client.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
	if err != nil {
		return nil
	}
	for _, p := range resp.GetProcedures() {
		if n := p.GetTargetNodeId(); p.GetParentId() == drain.GetProcedureId() && n > 0 && p.GetKind() == metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION {
			return f.cluster.Datanodes[n-1]
		}
	}
	return nil
}
