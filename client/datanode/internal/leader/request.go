package leader

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// replicationTimeout is how long a request waits for followers, without the grace period.
	replicationTimeout = 4 * time.Second
	// confirmTimeout is how long a read waits for followers to confirm the epoch.
	confirmTimeout = time.Second
)

var (
	// ErrPending means that a request needs a Poll after Output.Changed, or at its deadline.
	ErrPending = errors.New("the request is waiting")
	// ErrFollowerFailed means that an in-sync follower has not stored a write in time.
	ErrFollowerFailed = &metasrv.Error{Kind: metasrv.KindUnavailable, Reason: "FOLLOWER_FAILED"}
)

// Request is a part of a read or write that may have to wait. It takes its steps in order.
type Request struct {
	// Canceled makes each step fail that would have to wait.
	Canceled bool
	// Deadline is when the current step fails. It is zero until the step has had to wait.
	Deadline time.Time
	// Committed and Replicated are the result of BeforeAppend. See datanode.Append.
	Committed  uint64
	Replicated bool

	steps []step
	// index is the entry that the followers need. grace is the extra time that they get for it.
	index uint64
	grace time.Duration
	// leased is true if a lease has confirmed the leadership.
	leased bool
	// probes has the probe to which each follower must respond.
	probes map[*Follower]uint64
}

// A step returns nil if the request may go on, ErrPending if it must wait, or why it fails.
type step func(l *Leader, r *Request, now Now) error

// These are the steps of reads and writes. No follower takes part in a write that stores nothing,
// so it needs the steps of a read.
var (
	beforeAppend     = []step{awaitEarlierWrites, awaitVerification}
	afterAppend      = []step{awaitWrite}
	afterEmptyAppend = []step{awaitComparison, awaitConfirmation, awaitWrite}
	beforeRead       = []step{awaitComparison, awaitConfirmation}
	afterRead        = []step{awaitSeenWrites}
)

// Poll advances r. It returns nil once r has taken all its steps, ErrPending, or why r has failed.
func (l *Leader) Poll(r *Request, now Now) error {
	l.refresh(now.Lease)
	for len(r.steps) > 0 {
		if err := r.steps[0](l, r, now); err != nil {
			return err
		}
		r.steps = r.steps[1:]
		r.Deadline = time.Time{}
	}
	return nil
}

// Admit returns an error if the region takes no new reads and writes.
func (l *Leader) Admit() error { return l.checkNotSealed() }

func (l *Leader) checkNotSealed() error {
	if l.config.GetLineage().GetSealed() {
		return errors.New("the region is being split, merged or truncated")
	}
	return nil
}

// mayWait reports whether the current step has time left. Its first call sets the deadline.
func (r *Request) mayWait(now Now, timeout time.Duration) bool {
	if r.Deadline.IsZero() {
		r.Deadline = now.Time.Add(timeout)
	}
	return !r.Canceled && now.Time.Before(r.Deadline)
}

// extendDeadline lets the timeout of a waiting step begin at the given time, if that is later.
func (r *Request) extendDeadline(from time.Time, timeout time.Duration) {
	if end := from.Add(timeout); !r.Deadline.IsZero() && end.After(r.Deadline) {
		r.Deadline = end
	}
}

// awaitFollowers returns nil if done is true for all required followers. After the timeout without
// a transfer to the others, it returns an ErrFollowerFailed that names them. It returns
// ErrTooFewInSync if it would have to wait for an eligible follower that fails.
func (l *Leader) awaitFollowers(r *Request, now Now, timeout time.Duration, done func(*Follower) bool) error {
	waits := false
	for _, f := range l.followers {
		if !f.required() || done(f) { // done may start a probe
			continue
		}
		if f.isEligibleAndFailing() {
			return metasrv.ErrTooFewInSync.With("region %s is below its minimum of in-sync replicas, and commits nothing without its eligible replica on node %d",
				l.region, f.Peer().GetId())
		}
		waits = true
		r.extendDeadline(f.transferredAt, timeout)
	}
	if !waits {
		return nil
	}
	if r.mayWait(now, timeout) {
		return ErrPending
	}
	var late []string
	for _, f := range l.followers {
		if f.required() && !done(f) {
			cause := cmp.Or(f.err, errors.New("it doesn't respond"))
			late = append(late, fmt.Sprintf("follower replica %d on node %d at %s: %v", f.ID(), f.Peer().GetId(), f.Peer().GetAddr(), cause))
		}
	}
	slices.Sort(late)
	if !now.Lease.Valid {
		late = append(late, "this node has no lease, and only metasrv can take a follower out of the in-sync set")
	}
	return ErrFollowerFailed.With("region %s: %s", l.region, strings.Join(late, "; "))
}

// isEligibleAndFailing reports whether f is eligible, doesn't respond, and is not about to lose its
// eligibility.
func (f *Follower) isEligibleAndFailing() bool {
	return f.config.GetEligible() && !f.hasStalled() && (f.err != nil || f.stalledFor > StallTimeout)
}

// hasLog reports whether f has the log up to r.index.
func (r *Request) hasLog(f *Follower) bool { return f.match.Seq >= r.index }

// hasResponded probes f at the first call, and reports whether f has responded since.
func (r *Request) hasResponded(f *Follower) bool {
	if r.probes == nil {
		r.probes = map[*Follower]uint64{}
	}
	if r.probes[f] == 0 {
		r.probes[f] = f.probe()
	}
	return f.probesAnswered >= r.probes[f]
}
