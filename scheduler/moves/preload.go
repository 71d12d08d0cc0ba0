package moves

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/copies"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxPreloads limits the concurrent preloads of one target. The setting copies_per_node also
	// limits the preloads of regions that are known to be large.
	maxPreloads = 32
	// preloadValidity is how long the result of a preload counts. The target follows the region's
	// log for about twice as long.
	preloadValidity = 30 * time.Second
	// minPreloadBackoff is how long a drain leaves a region alone after a failed preload. The time
	// doubles with each failure, up to maxPreloadBackoff, because each attempt stores a checkpoint.
	minPreloadBackoff = 30 * time.Second
	maxPreloadBackoff = 15 * time.Minute
)

// preloads has the jobs in which the targets of migrations load shared regions.
type preloads struct {
	running sync.WaitGroup
	// ended wakes the loop after a job.
	ended chan struct{}

	mu sync.Mutex // guards the fields below, and the results of the jobs
	// jobs is indexed by procedure id.
	jobs     map[uint64]*preloadJob
	failures map[metasrv.RegionID]preloadFailure
}

// preloadJob is the preload for one migration, in one epoch of the region.
type preloadJob struct {
	target metasrv.NodeID
	epoch  uint64
	large  bool
	cancel context.CancelFunc
	// endedAt is zero while the job runs. failure is "" after a success.
	endedAt time.Time
	failure string
}

// preloadFailure is the last failed preload of a region.
type preloadFailure struct {
	cause   string
	backoff time.Duration
	retryAt time.Time
}

// isCurrent reports whether j runs or has a valid result in the epoch of region. j may be nil.
func (j *preloadJob) isCurrent(region *storagepb.RegionRecord, now time.Time) bool {
	return j != nil && j.epoch == region.GetLeaderEpoch() && (j.endedAt.IsZero() || now.Sub(j.endedAt) < preloadValidity)
}

// needsPreload reports whether the target of procedure r should load region before its owner is
// demoted.
func (s *clusterSnapshot) needsPreload(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	if region == nil || s.SharedStore(region) == 0 || isRollingBack(r) || region.Demoting {
		return false
	}
	if r.Step != metasrvpb.ProcedureStep_PROCEDURE_STEP_DEMOTE && r.Step != metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP {
		return false
	}
	target := metasrv.NodeID(r.Spec.TargetNodeId)
	status, err := s.Tracker.Node(s.View, target, s.Now)
	return err == nil && canPreload(status) && observed.LeaderNode(region) != target && s.ownerServes(region)
}

func canPreload(node heartbeat.NodeStatus) bool {
	return slices.Contains(node.Record.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_PRELOAD)
}

// ownerServes reports whether the owner of a shared region can serve it during a preload. A late
// heartbeat, or a report that a new metasrv leader still lacks, is no evidence against that.
func (s *clusterSnapshot) ownerServes(region *storagepb.RegionRecord) bool {
	id := metasrv.RegionID(region.RegionId)
	owner := observed.Replica(region, region.LeaderReplicaId)
	if owner == nil || catalog.StateIn(catalog.TableValue(s.View, id.Table())) != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return false
	}
	if condition := s.Condition(owner); condition != router.Reachable && condition != router.Silent {
		return false
	}
	node := metasrv.NodeID(owner.NodeId)
	if s.Tracker.IsStopping(node) || s.faultOf(region, owner) != "" {
		return false
	}
	report, reported := s.Tracker.Region(node, id, metasrv.ReplicaID(owner.ReplicaId))
	return !reported || report.LogEpoch != 0 && !report.Demoted // after a rename, the epoch is behind for a moment
}

// preloadStatus returns the state of the preload for procedure r. It starts no job.
func (s *clusterSnapshot) preloadStatus(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) procedure.Preload {
	if !s.needsPreload(r, region) {
		return procedure.Preload{}
	}
	p := &s.loop.preloads
	p.mu.Lock()
	defer p.mu.Unlock()
	switch job := p.jobs[r.Id]; {
	case !job.isCurrent(region, s.Now):
		return procedure.Preload{Waiting: fmt.Sprintf("node %d to load other regions first", r.Spec.TargetNodeId)}
	case job.endedAt.IsZero():
		return procedure.Preload{Waiting: fmt.Sprintf("node %d to load the region, while node %d serves it", job.target, observed.LeaderNode(region))}
	default:
		return procedure.Preload{Failure: job.failure}
	}
}

// advancePreload starts or ends the job for procedure r as needed, and returns its state.
func (d *Loop) advancePreload(obs *clusterSnapshot, r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) (procedure.Preload, error) {
	needed := obs.needsPreload(r, region)
	p := &d.preloads
	p.mu.Lock()
	if job := p.jobs[r.Id]; job != nil && (!needed || !job.isCurrent(region, obs.Now)) {
		job.cancel()
		delete(p.jobs, r.Id)
	}
	hasJob := p.jobs[r.Id] != nil
	p.mu.Unlock()
	if needed && !hasJob && obs.Node(metasrv.NodeID(r.Spec.TargetNodeId)).Live {
		if err := d.startPreload(obs, r, region); err != nil {
			return procedure.Preload{}, err
		}
	}
	return obs.preloadStatus(r, region), nil
}

// startPreload starts the job for procedure r, unless the target is at its limit.
func (d *Loop) startPreload(obs *clusterSnapshot, r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) error {
	settings, err := obs.SchedulerSettings()
	if err != nil {
		return err
	}
	size := regionBytes(obs.Cluster, region)
	job := &preloadJob{target: metasrv.NodeID(r.Spec.TargetNodeId), epoch: region.LeaderEpoch, large: size > 0 && !copies.IsSmall(size)}
	p := &d.preloads
	if !p.hasSlot(job, int(settings.CopiesPerNode)) {
		return nil
	}
	id := metasrv.RegionID(region.RegionId)
	table, err := router.SharedDefinition(obs.View, id.Table(), job.target)
	if err != nil {
		return err
	}
	target, err := d.Tracker.Node(obs.View, job.target, obs.Now)
	if err != nil {
		return err
	}
	owner, _ := d.Tracker.Node(obs.View, observed.LeaderNode(region), obs.Now) // a removed owner has no abilities
	ctx, cancel := context.WithCancel(obs.ctx)
	job.cancel = cancel
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs[r.Id] = job
	p.running.Go(func() {
		defer cancel()
		err := d.preload(ctx, owner, target, &metasrvpb.StoreTask_PreloadRegion{Table: table, RegionId: region.RegionId, LeaderEpoch: job.epoch})
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			d.RecordNodeFailure(job.target, err.Error(), time.Now())
		}
		p.finish(job, id, err)
	})
	return nil
}

// preload has target load a region. If that fails, the owner stores the region again, which
// replaces missing and damaged objects, and target tries once more.
func (d *Loop) preload(ctx context.Context, owner, target heartbeat.NodeStatus, load *metasrvpb.StoreTask_PreloadRegion) (err error) {
	region := metasrv.RegionID(load.RegionId)
	for _, repair := range []bool{false, true} {
		if canPreload(owner) {
			prepare := &metasrvpb.StoreTask_PrepareMove{RegionId: load.RegionId, LeaderEpoch: load.LeaderEpoch, Repair: repair}
			_, err := d.Tracker.RunStoreTask(ctx, owner, &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_PrepareMove_{PrepareMove: prepare}})
			if err != nil && ctx.Err() == nil {
				d.Log.Warn("the owner could not prepare a move", "region_id", region, "repair", repair, "error", err)
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		_, err = d.Tracker.RunStoreTask(ctx, target, &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_PreloadRegion_{PreloadRegion: load}})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || d.Tracker.HasFailed(target.ID, time.Now()) {
			break
		}
	}
	return fmt.Errorf("region %s can't be loaded by %w", region, err)
}

// hasSlot reports whether the target of job may start it. It may run maxLarge large jobs.
func (p *preloads) hasSlot(job *preloadJob, maxLarge int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	all, large := 0, 0
	for _, other := range p.jobs {
		if other.target != job.target || !other.endedAt.IsZero() {
			continue
		}
		all++
		if other.large {
			large++
		}
	}
	return all < maxPreloads && (!job.large || large < maxLarge)
}

// finish records the result of job, and wakes the loop.
func (p *preloads) finish(job *preloadJob, region metasrv.RegionID, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	job.endedAt = time.Now()
	if err == nil {
		delete(p.failures, region)
	} else {
		job.failure = err.Error()
		backoff := min(max(2*p.failures[region].backoff, minPreloadBackoff), maxPreloadBackoff)
		p.failures[region] = preloadFailure{cause: job.failure, backoff: backoff, retryAt: job.endedAt.Add(backoff)}
	}
	select {
	case p.ended <- struct{}{}:
	default:
	}
}

// prune ends the jobs of the procedures that are not in running, and forgets old failures.
func (p *preloads) prune(running map[uint64]bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, job := range p.jobs {
		if !running[id] {
			job.cancel()
			delete(p.jobs, id)
		}
	}
	maps.DeleteFunc(p.failures, func(_ metasrv.RegionID, f preloadFailure) bool { return now.Sub(f.retryAt) > 4*maxPreloadBackoff })
}

// checkPreloadIsDue returns an error while a drain must leave region with its owner, because the
// last preload has failed.
func (s *clusterSnapshot) checkPreloadIsDue(region *storagepb.RegionRecord) error {
	p := &s.loop.preloads
	p.mu.Lock()
	failure := p.failures[metasrv.RegionID(region.RegionId)]
	p.mu.Unlock()
	if !s.Now.Before(failure.retryAt) || !s.ownerServes(region) {
		return nil
	}
	return fmt.Errorf("%s. The next attempt follows at %s", failure.cause, observed.ClockTime(failure.retryAt, s.Now))
}

// failedPreloadOn returns why the last preload of a region of owner has failed, or "".
func (s *clusterSnapshot) failedPreloadOn(owner metasrv.NodeID) string {
	p := &s.loop.preloads
	p.mu.Lock()
	failures := maps.Clone(p.failures)
	p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(failures)) {
		if region, _ := s.Region(id); region != nil && observed.LeaderNode(region) == owner { // the loop logs the error
			return failures[id].cause
		}
	}
	return ""
}
