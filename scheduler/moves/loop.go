package moves

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// procedurePeriod is the pause between rounds while procedures run. idlePeriod is the pause
	// otherwise. Procedures wait for reports of nodes, and no signal announces a report.
	procedurePeriod = 25 * time.Millisecond
	idlePeriod      = 100 * time.Millisecond
)

// Loop drives the procedures of one term.
type Loop struct {
	*control.Term
	// waits has a text for each procedure that moves several replicas and has to wait. The key is
	// the procedure id.
	waits sync.Map
	// forecasts estimates when procedures will end.
	forecasts   forecasts
	standstills standstills

	withheld map[uint64]withheld
	paused   map[uint64]pause
	moves    map[uint64]*moveQueue
	// chosen has the replicas that this round has planned on each node. budget has the running
	// copies, including chosen ones.
	chosen   observed.Counts
	budget   *copies.Budget
	copier   copier
	rebuilds rebuilds
	catchUps catchUps
	// decoded caches the tables of the latest round.
	decoded router.Decoded
}

// withheld is a region that a procedure withholds from its leader's node.
type withheld struct {
	node   metasrv.NodeID
	region metasrv.RegionID
}

// pause is the pause of a procedure after a refusal.
type pause struct {
	until time.Time
	next  time.Duration
}

// New returns the procedure loop of a term.
func New(t *control.Term) *Loop {
	return &Loop{
		Term: t, withheld: map[uint64]withheld{}, paused: map[uint64]pause{}, moves: map[uint64]*moveQueue{}, catchUps: catchUps{},
		copier: copier{turn: make(chan struct{}, 1)},
	}
}

// Run drives procedures until ctx ends. After that, withheld regions stay withheld until the
// tracker is dropped, because the next metasrv leader may still apply a proposed step.
func (d *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		wait := idlePeriod
		any := false
		d.Node.Glance(func(v state.View) { any = procedure.AnyRunning(v) })
		if any || len(d.withheld) > 0 || d.repairAfter() > 0 && !time.Now().Before(d.rebuilds.next) {
			if any {
				wait = procedurePeriod
			}
			moved, err := d.round(ctx)
			switch {
			case err != nil && ctx.Err() == nil:
				d.Log.Error("procedures could not be looked at", "error", err)
			case moved:
				wait = 0
			}
		}
		timer.Reset(wait)
	}
}

// round plans the next step of each procedure from one observation, and proposes the steps. It
// returns true if a step has succeeded.
func (d *Loop) round(ctx context.Context) (moved bool, err error) {
	leave, err := d.copier.enter(ctx)
	if err != nil {
		return false, err
	}
	defer leave()
	view := d.View()
	if control.Quarantined(view) {
		d.rebuilds.next = time.Now().Add(RepairPeriod)
		return false, nil // the nodes may have newer regions than the state
	}
	var records []*storagepb.ProcedureRecord
	running := map[uint64]bool{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return false, err
		}
		records, running[r.Id] = append(records, r), true
	}
	d.forget(running)
	seen := d.observe(ctx, view, &d.decoded)
	defer d.decoded.Keep(seen.Used)
	d.chosen = observed.Counts{}
	if d.budget, err = d.Budget(seen.Cluster, records); err != nil {
		return false, err
	}
	defer func() { d.Tracker.LimitCopies(d.budget.Bandwidths()) }()
	repairs := 0
	for _, r := range records {
		if r.Spec.Automatic && r.Spec.DecisionId == 0 && !seen.LacksSource(r) {
			repairs++
		}
	}
	stopped, _, err := control.Halted(view)
	if err != nil {
		return false, err
	}
	work, err := d.planRepairs(ctx, seen, repairs) // repairs get the budget first
	if err != nil {
		return false, err
	}
	for _, r := range records {
		if d.paused[r.Id].until.After(time.Now()) || stopped.Kind != "" && !mayGoOn(r) {
			continue
		}
		p, err := plannerOf(r.Spec).plan(d, seen, r, records)
		if err != nil {
			return false, err
		}
		work = append(work, p...)
	}
	return d.proposeAll(ctx, work), nil
}

func stepOf(r *storagepb.ProcedureRecord, step *storagepb.StepProcedure, v procedure.View) proposal {
	step.WallTimeMs = time.Now().UnixMilli()
	return proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, command: step, view: v}
}

// leaseOver withholds the region of a procedure that hands the leadership over. It returns true if
// the last lease for the region has ended. The region stays withheld until the outcome is applied
// on this member.
func (d *Loop) leaseOver(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	held, is := d.withheld[r.Id]
	var leader metasrv.NodeID
	if procedure.HandsOver(r, region) {
		leader = observed.LeaderNode(region)
	}
	if is && held.node != leader {
		d.release(r.Id)
		is = false
	}
	switch {
	case leader == 0:
		return false
	case !is:
		held = withheld{node: leader, region: metasrv.RegionID(region.RegionId)}
		d.Tracker.Withhold(held.node, held.region)
		d.withheld[r.Id] = held
	}
	return time.Now().After(d.Tracker.WithheldUntil(held.node, held.region))
}

func (d *Loop) release(id uint64) {
	if held, is := d.withheld[id]; is {
		d.Tracker.Release(held.node, held.region)
		delete(d.withheld, id)
	}
}

// forget removes the data of procedures that have ended.
func (d *Loop) forget(running map[uint64]bool) {
	for id := range d.withheld {
		if !running[id] {
			d.release(id)
		}
	}
	ended := func(id uint64) bool { return !running[id] }
	maps.DeleteFunc(d.paused, func(id uint64, _ pause) bool { return ended(id) })
	maps.DeleteFunc(d.moves, func(id uint64, _ *moveQueue) bool { return ended(id) })
	d.waits.Range(func(id, _ any) bool {
		if ended(id.(uint64)) {
			d.waits.Delete(id)
		}
		return true
	})
}
