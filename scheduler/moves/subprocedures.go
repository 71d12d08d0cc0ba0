package moves

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/copies"
)

const (
	// maxSlots limits the concurrent subprocedures of one procedure: see slotsFor.
	maxSlots = 32
	// maxRefusals is the number of refused regions after which a round stops planning.
	maxRefusals = 8
	// minRescanDelay is the initial delay before rescanning all routes for regions that still must
	// move. It is short, so that moves resume soon after a node recovers.
	//
	// The delay doubles while there is no progress. It is capped at maxRescanDelay or at
	// rescanPauseFactor times the scan duration, whichever is longer.
	minRescanDelay    = 250 * time.Millisecond
	maxRescanDelay    = 2 * time.Second
	rescanPauseFactor = 20
)

// nextRescanDelay returns the delay before the next scan of all routes, given the last delay and
// scan duration. madeProgress reports that the last scan found fewer regions than the scan before.
func nextRescanDelay(last, scanDuration time.Duration, madeProgress bool) time.Duration {
	if madeProgress {
		return minRescanDelay
	}
	return min(max(2*last, minRescanDelay), max(maxRescanDelay, rescanPauseFactor*scanDuration))
}

// moveQueue holds the regions that a multi-region procedure still has to move.
type moveQueue struct {
	regions []metasrv.RegionID
	// scannedAt is the time of the last scan of all routes, and rescanDelay is the delay until the
	// next scan. regionsLeft is the number of regions that the last scan found.
	scannedAt   time.Time
	rescanDelay time.Duration
	regionsLeft int
	// failedAttempts counts the regions that could not be planned since the last success. Once all
	// queued regions have failed, planning backs off until retryAt.
	failedAttempts int
	retryAt        time.Time
	retryDelay     time.Duration
	// stalled reports that the last attempt started no subprocedure.
	stalled bool
	// usedSlots is the number of slots that running subprocedures took at the last attempt.
	usedSlots int
}

// recordAttempt records how many regions were planned and how many failed. It doubles the backoff
// while no queued region can be planned.
func (q *moveQueue) recordAttempt(now time.Time, planned, refused int) {
	q.failedAttempts, q.stalled = q.failedAttempts+refused, planned == 0
	switch {
	case planned > 0:
		q.failedAttempts, q.retryDelay = 0, 0
	case refused > 0 && q.failedAttempts >= len(q.regions):
		q.retryDelay = min(max(2*q.retryDelay, minRescanDelay), maxRescanDelay)
		q.retryAt = now.Add(q.retryDelay)
	}
}

// subprocedurePlanner splits a multi-region procedure into subprocedures, each of which changes one
// region.
type subprocedurePlanner interface {
	// pendingRegions returns the regions that the procedure must still change. waits reports that
	// the list is incomplete, because a table is still being created.
	pendingRegions(s *clusterSnapshot, spec *storagepb.ProcedureSpec) (regions []metasrv.RegionID, waits bool, err error)
	// nextSubprocedure returns the next subprocedure for region, or nil if none is needed. For a
	// leader transfer, it also returns the new leader's replica id.
	nextSubprocedure(d *Loop, obs *clusterSnapshot, spec *storagepb.ProcedureSpec, region *storagepb.RegionRecord) (*storagepb.ProcedureSpec, uint64, error)
}

func isRollingBack(r *storagepb.ProcedureRecord) bool {
	return r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
}

// finishAfterSubprocedures returns the step that finishes procedure r, or nil while any of its
// subprocedures is running.
func finishAfterSubprocedures(r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord) []proposal {
	if slices.ContainsFunc(running, func(part *storagepb.ProcedureRecord) bool { return part.Spec.ParentId == r.Id }) {
		return nil
	}
	return []proposal{finalStepProposal(r, "")}
}

// planSubprocedures returns the commands that start the next subprocedures of r, or that finish r
// if no work is left.
func (d *Loop) planSubprocedures(
	p subprocedurePlanner, obs *clusterSnapshot, r *storagepb.ProcedureRecord, running []*storagepb.ProcedureRecord,
) ([]proposal, error) {
	runningSubprocedures, usedSlots := 0, 0
	for _, part := range running {
		if part.Spec.ParentId == r.Id {
			runningSubprocedures++
			if !obs.LacksCopySource(part) {
				region, err := obs.Region(metasrv.RegionID(part.Spec.RegionId))
				if err != nil {
					return nil, err
				}
				slots := obs.slotsFor(part.Spec, region)
				if part.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP && obs.SharedStore(region) != 0 {
					slots /= 2 // no write waits for a preload
				}
				usedSlots += slots
			}
		}
	}
	q, done, err := d.refreshQueue(p, obs, r, usedSlots)
	if err != nil {
		return nil, err
	}
	if done && runningSubprocedures == 0 && obs.lastCopyWait(r.Spec) == "" {
		return []proposal{finalStepProposal(r, "")}, nil
	}
	return d.startSubprocedures(p, obs, r, q, usedSlots)
}

// slotsFor returns the number of slots that the subprocedure spec takes. A change of the
// region leader takes more than a small copy, because writes wait for it.
func (s *clusterSnapshot) slotsFor(spec *storagepb.ProcedureSpec, region *storagepb.RegionRecord) int {
	switch {
	case !copies.IsSmall(regionBytes(s.Cluster, region)):
		return maxSlots / 8
	case spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER, spec.ReplicaId == region.GetLeaderReplicaId():
		return maxSlots / 16
	}
	return 1
}

// finalStepProposal returns the step that moves the multi-region procedure r to its final state:
// DONE, CANCELLED or FAILED.
func finalStepProposal(r *storagepb.ProcedureRecord, why string) proposal {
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

func (d *Loop) moveQueueOf(id uint64) *moveQueue {
	q := d.moveQueues[id]
	if q == nil {
		q = &moveQueue{}
		d.moveQueues[id] = q
	}
	return q
}

// refreshQueue returns the queue of regions that r must still move. If the queue is empty or
// stalled, it refills the queue by scanning all routes. done reports that the scan found no work.
func (d *Loop) refreshQueue(p subprocedurePlanner, obs *clusterSnapshot, r *storagepb.ProcedureRecord, usedSlots int) (q *moveQueue, done bool, err error) {
	q = d.moveQueueOf(r.Id)
	if len(q.regions) > 0 && !q.stalled || usedSlots > 0 || obs.Now.Sub(q.scannedAt) < q.rescanDelay {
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
// regions keep their order. Each planning attempt stops after a few failures, so resetting the
// order could starve the regions at the back.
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
	q.scannedAt = time.Now()
	q.rescanDelay = nextRescanDelay(q.rescanDelay, q.scannedAt.Sub(began), left < q.regionsLeft)
	q.regionsLeft = left
}

// startSubprocedures returns the commands that start subprocedures of r for the regions in q. A
// region stays queued if another procedure is changing it, or if no node can take its replica.
func (d *Loop) startSubprocedures(
	p subprocedurePlanner, obs *clusterSnapshot, r *storagepb.ProcedureRecord, q *moveQueue, usedSlots int,
) (work []proposal, err error) {
	ended := usedSlots < q.usedSlots // a finished subprocedure frees copy budget, so skip the backoff
	if q.usedSlots = usedSlots; obs.Now.Before(q.retryAt) && !ended {
		return nil, nil
	}
	refused, refusals := "", 0
	defer func() { q.recordAttempt(obs.Now, len(work), refusals) }()
	for range len(q.regions) {
		if usedSlots >= maxSlots || refusals == maxRefusals {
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
		spec, target, err := p.nextSubprocedure(d, obs, r.Spec, region)
		if err != nil {
			q.regions, refused = append(q.regions, id), err.Error()
			refusals++
			continue
		}
		if spec == nil {
			continue
		}
		spec.ParentId, spec.Reason = r.Id, procedure.Describe(r.Spec)
		command, err := obs.commandForSpec(spec, target)
		if err != nil {
			return nil, err
		}
		if spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER {
			q.regions = append(q.regions, id)
		}
		usedSlots += obs.slotsFor(spec, region)
		work = append(work, proposal{record: r, kind: storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command: command})
	}
	d.setWaitReason(r.Id, refused)
	return work, nil
}

// setWaitReason records why a procedure can't start its next part, or "" if it can.
func (d *Loop) setWaitReason(id uint64, reason string) {
	if reason == "" {
		d.waitReasons.Delete(id)
	} else {
		d.waitReasons.Store(id, reason)
	}
}

// describeWait returns the operator-facing description of what the multi-region procedure r is
// waiting for.
func (s *clusterSnapshot) describeWait(r *storagepb.ProcedureRecord, left int) string {
	running := 0
	for part, err := range procedure.Running(s.View) {
		if err == nil && part.Spec.ParentId == r.Id {
			running++
		}
	}
	var text string
	switch wait := s.lastCopyWait(r.Spec); {
	case left == 0 && wait != "":
		return wait
	case left == 0:
		text = "its end"
	case running == 0:
		text = plural.Count(left, "replica")
	default:
		text = fmt.Sprintf("%s, %d under way", plural.Count(left, "replica"), running)
	}
	if why, is := s.loop.waitReasons.Load(r.Id); is {
		text += fmt.Sprintf("; the next one can't be moved: %s", why)
	}
	return text
}
