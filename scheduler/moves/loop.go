package moves

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// activePollInterval is the polling interval while procedures run, and idlePollInterval applies
	// otherwise. The loop must poll, because it is not notified of the heartbeat reports that
	// procedures wait for.
	activePollInterval = 25 * time.Millisecond
	idlePollInterval   = 100 * time.Millisecond
)

// Loop advances the running procedures during one leader term.
type Loop struct {
	*control.Term
	// waitReasons maps the id of a blocked multi-region procedure to the reason why it is blocked.
	waitReasons sync.Map
	drainChecks drainChecks
	// etaEstimator estimates when procedures will end.
	etaEstimator etaEstimator
	stalls       stallTracker
	truncations  truncations
	preloads     preloads

	withheldLeases map[uint64]withheldLease
	backoffs       map[uint64]backoff
	moveQueues     map[uint64]*moveQueue
	// plannedReplicas counts the new replicas planned in this round, by node. budget accounts for
	// both running and newly planned copies.
	plannedReplicas observed.Counts
	budget          *copies.Budget
	copyLimiter     copyLimiter
	repairScan      repairScan
	repairQueue     repairQueue
	arrivals        arrivalLog
	catchUps        catchUpTracker
	damages         repair.DamageBackoff
	// blockedTargets counts the new replicas that were given up while they were blocked.
	blockedTargets repair.DamageBackoff
	// pollInterval is the pause after a round in which no procedure could go on.
	pollInterval time.Duration
	// sealing is true while clients wait for the switch of a split, a merge or a truncation.
	sealing bool
	// tableCache caches the decoded table records that the latest round used.
	tableCache router.TableCache
}

// withheldLease is a region lease that isn't renewed, because a procedure transfers the leadership.
type withheldLease struct {
	node   metasrv.NodeID
	region metasrv.RegionID
}

// backoff is the retry delay of a procedure whose last step was rejected.
type backoff struct {
	retryAt   time.Time
	nextDelay time.Duration
}

// New returns the procedure loop for term t.
func New(t *control.Term) *Loop {
	return &Loop{
		pollInterval: activePollInterval, damages: repair.DamageBackoff{}, blockedTargets: repair.DamageBackoff{},
		Term: t, withheldLeases: map[uint64]withheldLease{}, backoffs: map[uint64]backoff{}, moveQueues: map[uint64]*moveQueue{}, catchUps: catchUpTracker{},
		copyLimiter: copyLimiter{budgetLock: make(chan struct{}, 1)}, truncations: truncations{callers: map[uint64]*truncationCaller{}},
		arrivals: arrivalLog{seenAt: map[arrival]time.Time{}}, drainChecks: drainChecks{byNode: map[metasrv.NodeID]drainCheck{}},
		preloads: preloads{jobs: map[uint64]*preloadJob{}, failures: map[metasrv.RegionID]preloadFailure{}, ended: make(chan struct{}, 1)},
	}
}

// Run advances procedures until ctx is cancelled. It doesn't unblock withheld region leases on
// return, because the next metasrv leader may still apply a step proposed in this term.
func (d *Loop) Run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer d.preloads.running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-d.preloads.ended:
		}
		wait := idlePollInterval
		running := false
		d.Node.Glance(func(v state.View) { running = procedure.AnyRunning(v) })
		if running || len(d.withheldLeases) > 0 || d.repairDelay() > 0 && !time.Now().Before(d.repairQueue.nextPlanAt) {
			began := time.Now()
			moved, err := d.runRound(ctx)
			if running && d.sealing {
				wait = activePollInterval
			} else if running { // hundreds of long copies must not keep a core busy
				wait = min(max(d.pollInterval, 4*time.Since(began)), RepairPeriod/2)
			}
			switch {
			case err != nil && ctx.Err() == nil:
				d.Log.Error("procedures could not be looked at", "error", err)
			case moved:
				wait = 0
			case d.repairScan.partial != nil:
				wait = maxScanSlice
			}
		}
		timer.Reset(wait)
	}
}

// runRound plans the next step of each procedure from one snapshot, and proposes the steps. It
// returns true if a step has succeeded.
func (d *Loop) runRound(ctx context.Context) (moved bool, err error) {
	release, err := d.copyLimiter.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	view := d.View()
	if control.Quarantined(view) {
		d.repairQueue.nextPlanAt = time.Now().Add(RepairPeriod)
		// The restored routes may be outdated, so nothing moves. But followers catch up.
		obs := d.observe(ctx, view, nil)
		budget, err := d.CopyBudget(obs.Cluster, nil)
		if err == nil {
			d.publishCopyLimits(obs, budget)
		}
		return false, err
	}
	var records []*storagepb.ProcedureRecord
	running := map[uint64]bool{}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return false, err
		}
		records, running[r.Id] = append(records, r), true
	}
	d.pollInterval = pollIntervalFor(records, d.Now())
	d.sealing = slices.ContainsFunc(records, func(r *storagepb.ProcedureRecord) bool {
		return r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL && uint64(d.Now()) < r.StepSinceMs+r.StepTimeoutMs
	})
	d.pruneEndedProcedures(running)
	d.truncations.prune(running)
	d.preloads.prune(running, time.Now())
	obs := d.observe(ctx, view, &d.tableCache)
	defer d.tableCache.Keep(obs.IsRouteCached)
	d.plannedReplicas = observed.Counts{}
	if d.budget, err = d.CopyBudget(obs.Cluster, records); err != nil {
		return false, err
	}
	defer d.publishCopyLimits(obs, d.budget)
	d.arrivals.update(records, obs.Now, d.Tracker.Config().Interval)
	stopped, _, err := control.CurrentHalt(view)
	if err != nil {
		return false, err
	}
	work, err := d.planRepairs(obs, records, stopped) // repairs get the budget first
	if err != nil {
		return false, err
	}
	for _, r := range records {
		if d.backoffs[r.Id].retryAt.After(time.Now()) || stopped.Kind != "" && !runsInMaintenance(r) {
			continue
		}
		p, err := plannerOf(r.Spec).plan(d, obs, r, records)
		if err != nil {
			return false, err
		}
		work = append(work, p...)
	}
	return d.proposeAll(ctx, work), nil
}

// pollIntervalFor returns idlePollInterval if all procedures are in long copies.
func pollIntervalFor(running []*storagepb.ProcedureRecord, now state.LeaderTime) time.Duration {
	const longCopyMs = 3000
	for _, r := range running {
		if !procedure.IsCopyingReplica(r) || uint64(now) < r.CreatedAtMs+longCopyMs {
			return activePollInterval
		}
	}
	return idlePollInterval
}

func stepProposal(r *storagepb.ProcedureRecord, step *storagepb.StepProcedure, v procedure.View) proposal {
	step.WallTimeMs = time.Now().UnixMilli()
	return proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, command: step, view: v}
}

// withholdLeaseForTransfer stops renewing the region leader's lease while procedure r transfers the
// leadership, and reports whether the last lease has expired. Renewal stays blocked until this
// member has applied the transfer's outcome.
func (d *Loop) withholdLeaseForTransfer(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	held, is := d.withheldLeases[r.Id]
	var leader metasrv.NodeID
	if procedure.IsAwaitingDemotion(r, region) {
		leader = observed.LeaderNode(region)
	}
	if is && held.node != leader {
		d.resumeLeaseRenewal(r.Id)
		is = false
	}
	switch {
	case leader == 0:
		return false
	case !is:
		held = withheldLease{node: leader, region: metasrv.RegionID(region.RegionId)}
		d.Tracker.WithholdLease(held.node, held.region)
		d.withheldLeases[r.Id] = held
	}
	return time.Now().After(d.Tracker.WithheldLeaseExpiry(held.node, held.region))
}

func (d *Loop) resumeLeaseRenewal(id uint64) {
	if held, is := d.withheldLeases[id]; is {
		d.Tracker.ResumeRegionLease(held.node, held.region)
		delete(d.withheldLeases, id)
	}
}

// pruneEndedProcedures cleans up after the procedures that have ended: it drops their in-memory
// state and unblocks their leases. running is the set of procedure ids to keep.
func (d *Loop) pruneEndedProcedures(running map[uint64]bool) {
	for id := range d.withheldLeases {
		if !running[id] {
			d.resumeLeaseRenewal(id)
		}
	}
	ended := func(id uint64) bool { return !running[id] }
	d.blockedTargets.Prune(time.Now())
	maps.DeleteFunc(d.backoffs, func(id uint64, _ backoff) bool { return ended(id) })
	maps.DeleteFunc(d.moveQueues, func(id uint64, _ *moveQueue) bool { return ended(id) })
	d.waitReasons.Range(func(id, _ any) bool {
		if ended(id.(uint64)) {
			d.waitReasons.Delete(id)
		}
		return true
	})
}
