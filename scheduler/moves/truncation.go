package moves

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// The regions of a truncation are sealed only if its caller was heard within callerSilentAfter.
	// It is rolled back after callerGoneAfter.
	callerSilentAfter, callerGoneAfter = 2 * time.Second, 10 * time.Second
	// A truncation without a waiting caller may take unconfirmedTimeout, and timePerRegion for each
	// region.
	unconfirmedTimeout, timePerRegion = 65 * time.Second, 100 * time.Millisecond
)

// truncations has what this term knows about the callers of running truncations (rule 32). It is
// not stored, because the next metasrv leader can't know how long ago a caller was heard.
type truncations struct {
	mu      sync.Mutex
	callers map[uint64]*truncationCaller // by procedure
}

// truncationCaller is what this term has heard from the client that asked for a truncation.
type truncationCaller struct {
	// deadline is when the truncation is rolled back. heardAt is the time of the last call.
	deadline, heardAt time.Time
	// detached is true if the caller doesn't wait.
	detached bool
	// A seal is numbered by the version of the procedure's record. sealed is the latest seal that
	// all regions have applied, and confirmed is the latest seal that the caller has confirmed.
	sealed, confirmed uint64
}

// caller returns the entry of a procedure, and creates it if needed. t.mu is held.
func (t *truncations) caller(id uint64) *truncationCaller {
	if t.callers[id] == nil {
		t.callers[id] = &truncationCaller{deadline: time.Now().Add(callerGoneAfter)}
	}
	return t.callers[id]
}

// isGone also asks the wall clock, because the monotonic clock stops in a suspended machine.
func (c *truncationCaller) isGone(now time.Time) bool {
	return now.After(c.deadline) || now.Round(0).After(c.deadline)
}

// prune forgets ended truncations. A recent entry may be newer than running.
func (t *truncations) prune(running map[uint64]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.callers, func(id uint64, c *truncationCaller) bool { return !running[id] && c.isGone(time.Now()) })
}

// DetachTruncation lets a truncation that was just created run without ConfirmTruncation, for a
// limited time.
func (d *Loop) DetachTruncation(r *storagepb.ProcedureRecord) {
	d.truncations.mu.Lock()
	defer d.truncations.mu.Unlock()
	c, regions := d.truncations.caller(r.Id), len(r.Spec.GetRepartition().GetSourceRegionIds())
	c.detached, c.deadline = true, time.Now().Add(unconfirmedTimeout+time.Duration(regions)*timePerRegion)
}

// ConfirmTruncation records that the caller of a truncation still waits, and has seen the given
// result of an earlier call. It returns the number of the current seal, or 0.
func (d *Loop) ConfirmTruncation(id, seal uint64) uint64 {
	d.truncations.mu.Lock()
	defer d.truncations.mu.Unlock()
	c := d.truncations.caller(id)
	if c.heardAt = time.Now(); !c.detached {
		c.deadline = c.heardAt.Add(callerGoneAfter)
	}
	if seal == c.sealed {
		c.confirmed = seal
	}
	return c.sealed
}

// planRepartition is procedure.PlanRepartition with what is known about the caller of a truncation.
func (d *Loop) planRepartition(r *storagepb.ProcedureRecord, v procedure.RepartitionView) procedure.Decision {
	next := procedure.PlanRepartition(r, v)
	if r.Spec.Kind != metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE {
		return next
	}
	d.truncations.mu.Lock()
	c, now := d.truncations.caller(r.Id), time.Now()
	if next.Step.GetRepartition().GetAction() == storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH {
		c.sealed = max(c.sealed, r.Version)
	}
	switch {
	case c.isGone(now) && c.detached:
		v.Obstacle = cmp.Or(v.Obstacle, "it has taken too long, and would delete newer rows")
	case c.isGone(now):
		v.Obstacle = cmp.Or(v.Obstacle, "its caller has stopped waiting, or the metasrv leader has changed; no row was deleted")
	case !c.detached:
		v.CallerSilent, v.Unconfirmed = now.Sub(c.heardAt) > callerSilentAfter, c.confirmed != r.Version
	}
	d.truncations.mu.Unlock()
	return procedure.PlanRepartition(r, v)
}
