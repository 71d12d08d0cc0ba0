package leader

import (
	"cmp"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
)

// BeforeAppend returns the request that must succeed before a write is stored, or the error with
// which the write is refused at once.
func (l *Leader) BeforeAppend(now Now) (*Request, error) {
	l.refresh(now.Lease)
	return &Request{steps: beforeAppend, index: l.last}, l.checkWrite(now.Lease)
}

// checkWrite returns nil if the leader may store a write.
func (l *Leader) checkWrite(lease Lease) error {
	return cmp.Or(l.checkMinInSync(), l.checkLease(lease, true))
}

// hasWrite reports whether f has the log up to r.index, and can read it.
func (r *Request) hasWrite(f *Follower) bool { return f.compared && f.hasSchema() && r.hasLog(f) }

// takesWrite reports whether f has the earlier writes, or can get another one behind them.
func (r *Request) takesWrite(f *Follower) bool { return f.hasRoom() || r.hasWrite(f) }

// awaitEarlierWrites keeps the log from growing while a follower has stalled.
func awaitEarlierWrites(l *Leader, r *Request, now Now) error {
	if err := l.awaitFollowers(r, now, replicationTimeout, r.takesWrite); err != nil {
		return err
	}
	r.Committed = l.committed
	r.Replicated = len(l.followers) > 0
	return l.checkWrite(now.Lease)
}

// awaitVerification keeps a leader on an old disk image from using a position twice.
func awaitVerification(l *Leader, r *Request, now Now) error {
	switch {
	case l.verified:
		return nil
	case r.mayWait(now, replicationTimeout):
		return ErrPending
	}
	return metasrv.ErrNotReady.With("region %s: the restarted leader waits for its other replicas, or for a new epoch from metasrv", l.region)
}

// CheckAppend returns nil if an admitted write may still be stored. Nothing else may change the
// replica from this call until Append, because the end of a sealed log must be final.
func (l *Leader) CheckAppend() error { return l.checkNotSealed() }

// Write describes a stored write.
type Write struct {
	// LogEnd is the last entry afterwards. Empty is true if the write has added no entry.
	LogEnd uint64
	Empty  bool
	// Err is why the write has failed, or nil.
	Err error
	// Took is how long the leader has needed for it.
	Took time.Duration
}

// Append has a stored write sent to the followers. It returns the request that must succeed before
// the write is acknowledged.
func (l *Leader) Append(w Write) *Request {
	r := &Request{steps: afterAppend, index: w.LogEnd, grace: min(slowdownFactor*w.Took, maxGracePeriod)}
	l.checkOfferWasStored(w)
	if w.LogEnd > l.last {
		l.last = w.LogEnd
		if l.committed >= l.slowWrite || r.grace > l.gracePeriod {
			l.gracePeriod = r.grace
			l.slowWrite = w.LogEnd
		}
		r.grace = l.gracePeriod
		l.out.Send = append(l.out.Send, l.followers...)
	}
	if w.Empty {
		r.steps = afterEmptyAppend
	}
	return r
}

// awaitWrite decides whether a write is acknowledged.
func awaitWrite(l *Leader, r *Request, now Now) error {
	err := l.awaitFollowers(r, now, replicationTimeout+r.grace, r.hasWrite)
	if err != nil && !errors.Is(err, metasrv.ErrTooFewInSync) {
		return err
	}
	if l.checkLease(now.Lease, true) != nil {
		return metasrv.ErrOutcomeUnknown.With("the lease of region %s in epoch %d ended before the write was complete", l.region, l.epoch)
	}
	if err := cmp.Or(l.checkMinInSync(), err); err != nil {
		return metasrv.ErrOutcomeUnknown.With("a follower failed during the write: %v", err)
	}
	return nil
}
