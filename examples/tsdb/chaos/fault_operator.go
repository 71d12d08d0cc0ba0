package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// operatorFaults are actions of operators. They may be refused, or fail because of other faults.
var operatorFaults = []fault{
	{"transfer region leader", 4, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		region := f.randomRegion(ctx, r)
		return f.runProcedure(ctx, fmt.Sprintf("region %d", region), 15*time.Second, &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{
				TransferRegionLeader: &metasrvpb.TransferRegionLeader{RegionId: region},
			},
		})
	}},
	{"migrate region", 4, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		region := f.randomRegion(ctx, r)
		return f.runProcedure(ctx, fmt.Sprintf("region %d", region), 30*time.Second, &metasrvpb.StartProcedureRequest{
			Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: &metasrvpb.MigrateRegion{RegionId: region}},
		})
	}},
	{"drain datanode", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		d := f.cluster.Datanodes[r.IntN(len(f.cluster.Datanodes))]
		return f.drain(ctx, d, func(*metasrvpb.Procedure) {})
	}},
}

// drain drains d, calling watch periodically until the procedure finishes. It then undrains d.
func (f *faultInjector) drain(ctx context.Context, d *local.Datanode, watch func(*metasrvpb.Procedure)) string {
	what := f.runProcedure(ctx, datanodeName(d), 30*time.Second, &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: d.ID}},
	}, watch)
	f.undrain(d)
	return what
}

// randomRegion returns the id of a random region, or 0 if metasrv doesn't respond.
func (f *faultInjector) randomRegion(ctx context.Context, r *rand.Rand) uint64 {
	n := r.IntN(1 << 20)
	regions, err := f.listRegions(ctx)
	if err != nil || len(regions) == 0 {
		return 0
	}
	return regions[n%len(regions)].GetRegionId()
}

// runProcedure starts a procedure and polls it until it finishes, passing each state to watch. It
// cancels the procedure after timeout. It returns a log description, or "" if the start failed.
func (f *faultInjector) runProcedure(
	ctx context.Context, on string, timeout time.Duration, request *metasrvpb.StartProcedureRequest, watch ...func(*metasrvpb.Procedure),
) string {
	p, err := f.startProcedure(ctx, request)
	if err != nil {
		return ""
	}
	_, what := f.followProcedure(ctx, on, timeout, p, watch...)
	return what
}

func (f *faultInjector) startProcedure(ctx context.Context, request *metasrvpb.StartProcedureRequest) (*metasrvpb.Procedure, error) {
	request.Reason = "chaos"
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	started, err := f.client.Cluster().StartProcedure(ctx, request)
	return started.GetProcedure(), err
}

// followProcedure is runProcedure after the start. It also returns the last state.
func (f *faultInjector) followProcedure(
	ctx context.Context, on string, timeout time.Duration, p *metasrvpb.Procedure, watch ...func(*metasrvpb.Procedure),
) (*metasrvpb.Procedure, string) {
	began, pause := time.Now(), 200*time.Millisecond
	if len(watch) > 0 && len(p.GetSourceRegionIds()) > 0 {
		pause = 10 * time.Millisecond // a seal is short
	}
	for !isFinished(p) && time.Since(began) < timeout && loadgen.Sleep(ctx, pause) {
		p = f.refreshProcedure(ctx, p)
		for _, w := range watch {
			w(p)
		}
	}
	took := time.Since(began).Round(time.Millisecond)
	if !isFinished(p) {
		return p, fmt.Sprintf("%s, cancelled after %s, when it waited for %s (%v)", on, took, p.GetWaitingFor(), f.cancelProcedure(ctx, p))
	}
	return p, fmt.Sprintf("%s, %s after %s %s", on, p.GetState(), took, p.GetError())
}

func (f *faultInjector) cancelProcedure(ctx context.Context, p *metasrvpb.Procedure) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_, err := f.client.Cluster().CancelProcedure(ctx, &metasrvpb.CancelProcedureRequest{ProcedureId: p.GetProcedureId(), Reason: "chaos"})
	return err
}

// refreshProcedure returns the current state of a procedure. If metasrv doesn't respond, it returns
// p.
func (f *faultInjector) refreshProcedure(ctx context.Context, p *metasrvpb.Procedure) *metasrvpb.Procedure {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	resp, err := f.client.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: p.GetProcedureId()})
	if err != nil {
		return p
	}
	return resp.GetProcedure()
}

func isFinished(p *metasrvpb.Procedure) bool {
	switch p.GetState() {
	case metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED,
		metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
		return true
	}
	return false
}

// undrain makes d eligible for replicas again, so that no datanode stays drained.
func (f *faultInjector) undrain(d *local.Datanode) {
	f.retry(datanodeName(d)+" is undrained", func(ctx context.Context) error {
		_, err := f.client.Cluster().UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: d.ID})
		return err
	})
}

// retry calls step until it succeeds, even after the run's deadline. It gives up if the run has
// found a violation. Failing for longer than a minute plus f.slack is itself reported as a
// violation.
func (f *faultInjector) retry(what string, step func(context.Context) error) {
	var err error
	for deadline := time.Now().Add(time.Minute + f.slack); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err = step(ctx)
		cancel()
		if err == nil || f.hasViolations() {
			return
		}
		loadgen.Sleep(context.Background(), 200*time.Millisecond)
	}
	f.reportViolation(fmt.Errorf("not within %s: %s: %w", time.Minute+f.slack, what, err))
}
