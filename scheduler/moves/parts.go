package moves

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxMoves limits the concurrent child procedures of one procedure, because each may copy a
	// replica.
	maxMoves = 8
	// minRescan is the initial delay before rescanning all routes for regions that still must move.
	// It is short, so that moves resume soon after a node recovers.
	//
	// The delay doubles while there is no progress. It is capped at maxRescan or at
	// rescanPauseFactor times the scan duration, whichever is longer.
	minRescan         = 250 * time.Millisecond
	maxRescan         = 2 * time.Second
	rescanPauseFactor = 20
)

// nextRescan returns the delay before the next scan of all routes, given the last delay and scan
// duration. madeProgress reports that the last scan found fewer regions than the scan before.
func nextRescan(last, took time.Duration, fewer bool) time.Duration {
	if fewer {
		return minRescan
	}
	return min(max(2*last, minRescan), max(maxRescan, rescanPauseFactor*took))
}

// moveQueue holds the regions that a multi-region procedure still has to move.
type moveQueue struct {
	regions []metasrv.RegionID
	// scanned is the time of the last scan of all routes, and rescanDelay is the delay until the
	// next scan. regionsLeft is the number of regions that the last scan found.
	scanned time.Time
	rescan  time.Duration
	left    int
	// refused counts the regions that could not be planned since the last success. Once all queued
	// regions have failed, planning backs off until retryAt.
	refused int
	until   time.Time
	pause   time.Duration
	// stalled reports that the last attempt started no child procedure.
	stalled bool
	// parts is the number of child procedures that were running at the last attempt.
	parts int
}

// recordAttempt records how many regions were planned and how many failed. It doubles the backoff
// while no queued region can be planned.
func (q *moveQueue) recordAttempt(now time.Time, planned, refused int) {
	q.refused, q.stalled = q.refused+refused, planned == 0
	switch {
	case planned > 0:
		q.refused, q.pause = 0, 0
	case refused > 0 && q.refused >= len(q.regions):
		q.pause = min(max(2*q.pause, minRescan), maxRescan)
		q.until = now.Add(q.pause)
	}
}

// partPlanner splits a multi-region procedure into child procedures, each of which changes one
// region.
type partPlanner interface {
	// pendingRegions returns the regions that the procedure must still change. waits reports that
	// the list is incomplete, because a table is still being created.
	pendingRegions(s *observation, spec *storagepb.ProcedureSpec) (regions []metasrv.RegionID, waits bool, err error)
	// nextPart returns the next child procedure for region, or nil if none is needed. For a leader
	// transfer, it also returns the new leader's replica id.
	nextPart(d *Loop, obs *observation, spec *storagepb.ProcedureSpec, region *storagepb.RegionRecord) (*storagepb.ProcedureSpec, uint64, error)
}

func isRollingBack(r *storagepb.ProcedureRecord) bool {
	return r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
}

// endAfterParts returns the step that finishes procedure r, or nil while any of its child
// procedures is running.
func endAfterParts(r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) []proposal {
	if slices.ContainsFunc(running, func(part *storagepb.ProcedureRecord) bool { return part.Spec.ParentId == r.Id }) {
		return nil
	}
	return []proposal{endProposal(r, "")}
}

// planParts returns the commands that start the next child procedures of r, or that finish r if no
// work is left.
func (d *Loop) planParts(
	p partPlanner, obs *observation, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord,
) ([]proposal, error) {
	parts, active := 0, 0
	for _, part := range running {
		if part.Spec.ParentId == r.Id {
			parts++
			if !obs.LacksSource(part) {
				active++
			}
		}
	}
	q, done, err := d.queue(p, obs, r, active)
	if err != nil {
		return nil, err
	}
	if done && parts == 0 {
		return []proposal{endProposal(r, "")}, nil
	}
	return d.startParts(p, obs, r, q, active)
}

// endProposal returns the step that moves the multi-region procedure r to its final state: DONE,
// CANCELLED or FAILED.
func endProposal(r *storagepb.ProcedureRecord, why string) proposal {
	ended := metasrvpb.ProcedureState_PROCEDURE_STATE_DONE
	switch {
	case r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING:
	case r.Cancelled:
		ended = metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED
	default:
		ended = metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED
	}
	return stepProposal(r, &storagepb.StepProcedure{Id: r.Id, Version: r.Version, State: ended, Step: r.Step, Error: why}, procedure.View{})
}

func (d *Loop) queueOf(id uint64) *moveQueue {
	q := d.moves[id]
	if q == nil {
		q = &moveQueue{}
		d.moves[id] = q
	}
	return q
}

// queue returns the queue of regions that r must still move. If the queue is empty or stalled, it
// refills the queue by scanning all routes. done reports that the scan found no work.
func (d *Loop) queue(p partPlanner, obs *observation, r *storagepb.ProcedureRecord, parts int) (q *moveQueue, done bool, err error) {
	q = d.queueOf(r.Id)
	if len(q.regions) > 0 && !q.stalled || parts > 0 || obs.Now.Sub(q.scanned) < q.rescan {
		return q, false, nil
	}
	began := time.Now()
	regions, waits, err := p.pendingRegions(obs, r.Spec)
	if err != nil {
		return q, false, err
	}
	q.refill(regions)
	q.recordScan(began, len(regions))
	if waits {
		d.waitReasons.Store(r.Id, "a table that is being created has a replica there")
	}
	return q, len(regions) == 0 && !waits, nil
}

// refill replaces the queue's contents with regions. New regions go first, and previously queued
// regions keep their order. This prevents starvation, because each attempt gives up after a few
// failures.
func (q *moveQueue) refill(regions []metasrv.RegionID) {
	position := make(map[metasrv.RegionID]int, len(q.regions))
	for i, id := range q.regions {
		position[id] = i + 1
	}
	slices.SortStableFunc(regions, func(a, b metasrv.RegionID) int { return cmp.Compare(position[a], position[b]) })
	q.regions = regions
}

// recordScan records how many regions a scan of all routes found, and schedules the next scan.
func (q *moveQueue) recordScan(began time.Time, left int) {
	q.scanned = time.Now()
	q.rescan = nextRescan(q.rescan, q.scanned.Sub(began), left < q.left)
	q.left = left
}

// startParts returns the commands that start child procedures of r for the regions in q. A region
// stays queued if another procedure is changing it, or if no node can take its replica.
func (d *Loop) startParts(
	p partPlanner, obs *observation, r *storagepb.ProcedureRecord, q *moveQueue, parts int,
) (work []proposal, err error) {
	ended := parts < q.parts // a finished child frees copy budget, so skip the backoff
	if q.parts = parts; obs.Now.Before(q.until) && !ended {
		return nil, nil
	}
	refused, refusals := "", 0
	defer func() { q.recordAttempt(obs.Now, len(work), refusals) }()
	for range len(q.regions) {
		if parts+len(work) >= maxMoves || refusals == maxMoves {
			break
		}
		id := q.regions[0]
		q.regions = q.regions[1:]
		if procedure.OfRegion(obs.View, id) != 0 {
			q.regions = append(q.regions, id)
			continue
		}
		region, err := obs.Region(id)
		if err != nil {
			return nil, err
		}
		if region == nil {
			continue
		}
		spec, target, err := p.nextPart(d, obs, r.Spec, region)
		if err != nil {
			q.regions, refused = append(q.regions, id), err.Error()
			refusals++
			continue
		}
		if spec == nil {
			continue
		}
		spec.ParentId, spec.Reason = r.Id, procedure.Describe(r.Spec)
		command, err := obs.create(spec, target)
		if err != nil {
			return nil, err
		}
		if spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER {
			q.regions = append(q.regions, id)
		}
		work = append(work, proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command})
	}
	if refused == "" {
		d.waitReasons.Delete(r.Id)
	} else {
		d.waitReasons.Store(r.Id, refused)
	}
	return work, nil
}

// describeWait returns the operator-facing description of what the multi-region procedure r is
// waiting for.
func (s *observation) describeWait(r *storagepb.ProcedureRecord, left int) string {
	running := 0
	for part, err := range procedure.Running(s.View) {
		if err == nil && part.Spec.ParentId == r.Id {
			running++
		}
	}
	var text string
	switch {
	case left == 0:
		text = "its end"
	case running == 0:
		text = plural(left, "replica")
	default:
		text = fmt.Sprintf("%s, %d under way", plural(left, "replica"), running)
	}
	if why, is := s.loop.waitReasons.Load(r.Id); is {
		text += fmt.Sprintf("; the next one can't be moved: %s", why)
	}
	return text
}
