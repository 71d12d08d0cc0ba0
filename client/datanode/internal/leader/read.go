package leader

import (
	"errors"

	"github.com/metasrv/metasrv"
)

// BeforeRead returns a request that succeeds only if no other replica had begun to lead at some
// moment after the call. A lease shows that. Without a lease, all required followers must still
// accept the epoch.
func BeforeRead() *Request { return &Request{steps: beforeRead} }

func awaitComparison(l *Leader, r *Request, now Now) error {
	if err := l.awaitFollowers(r, now, confirmTimeout, func(f *Follower) bool { return f.compared }); err != nil {
		return err
	}
	r.leased = now.Lease.Valid
	return l.checkLease(now.Lease, false)
}

func awaitConfirmation(l *Leader, r *Request, now Now) error {
	if r.leased {
		return nil
	}
	switch err := l.awaitFollowers(r, now, confirmTimeout, r.hasResponded); {
	case errors.Is(err, ErrFollowerFailed):
		return metasrv.ErrNoLease.With("%v", err)
	case err != nil:
		return err
	}
	return l.checkLease(now.Lease, false)
}

// AfterRead returns the request that must succeed before a client gets the result of a read, which
// may have seen the log up to logEnd.
func AfterRead(logEnd uint64) *Request {
	return &Request{steps: afterRead, index: logEnd}
}

func awaitSeenWrites(l *Leader, r *Request, now Now) error {
	return l.awaitFollowers(r, now, replicationTimeout, r.hasLog)
}

// AnnounceCommit returns a request that waits until the required followers have the log up to
// logEnd, and then probes them. So they learn what is committed. It gives up on a follower that
// fails or is late.
func AnnounceCommit(logEnd uint64) *Request {
	return &Request{steps: []step{atBestEffort((*Request).hasLog), atBestEffort((*Request).hasResponded)}, index: logEnd}
}

func atBestEffort(done func(*Request, *Follower) bool) step {
	return func(l *Leader, r *Request, now Now) error {
		err := l.awaitFollowers(r, now, confirmTimeout, func(f *Follower) bool { return done(r, f) || f.err != nil })
		if errors.Is(err, ErrFollowerFailed) || errors.Is(err, metasrv.ErrTooFewInSync) {
			return nil
		}
		return err
	}
}

// ReachFollowers returns a request that waits until each required follower has the log up to
// logEnd, and has responded to a probe. The others must respond to a probe before they join.
func ReachFollowers(logEnd uint64) *Request {
	return &Request{steps: []step{awaitProbes}, index: logEnd}
}

func awaitProbes(l *Leader, r *Request, now Now) error {
	if err := l.awaitFollowers(r, now, confirmTimeout, func(f *Follower) bool { return r.hasResponded(f) && r.hasLog(f) }); err != nil {
		return err
	}
	for _, f := range l.followers {
		if !f.required() {
			f.joinProbe = f.probe()
		}
	}
	return nil
}
