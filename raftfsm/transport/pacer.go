package transport

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A new member that catches up at full speed saturates its CPU and disk, which slows down members
// on the same machine. A non-voter is not needed for commits, so replication to it is rate-limited.
// The limit always exceeds the current write rate, so it still catches up.

const (
	// nonvoterRate is the base rate limit for replicating entries to a non-voter, in bytes per
	// second. It is about a third of what one core can store and apply.
	nonvoterRate = 4 << 20
	// snapshotRate is the rate limit for sending a snapshot to a non-voter, in bytes per second. It
	// exceeds nonvoterRate, because a snapshot is only stored, not executed.
	snapshotRate = 16 << 20
	// maxPaceDelay caps the rate limiter's delay after one message. The excess is not carried over,
	// because the following messages may be small.
	maxPaceDelay = time.Second
	// snapshotChunkBytes is the number of bytes of a snapshot that are sent at a time.
	snapshotChunkBytes = 256 << 10
)

// pacer limits the rate of replication to non-voters.
type pacer struct {
	// written returns the cumulative size of all log entries, in bytes.
	written func() uint64
	// isUrgent reports whether the snapshot for a member must bypass the rate limit, because too
	// much log is being retained for it.
	isUrgent func(raft.ServerID) bool
	// wanted reports whether this member is still the leader of term and id is still in the
	// cluster.
	wanted func(id raft.ServerID, term uint64) bool
	closed <-chan struct{}

	mu sync.Mutex
	// nonvoter reports whether a member is a non-voter. If it is nil, no rate limit applies.
	nonvoter func(raft.ServerID) bool
	peers    map[raft.ServerID]*pacedMember
}

func (p *pacer) setNonvoter(nonvoter func(raft.ServerID) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nonvoter = nonvoter
}

func (p *pacer) isNonvoter(id raft.ServerID) bool {
	p.mu.Lock()
	nonvoter := p.nonvoter
	p.mu.Unlock()
	return nonvoter != nil && nonvoter(id)
}

// pacedMember is the rate limiter's state for one non-voter.
type pacedMember struct {
	// due is the time at which the next message may be sent.
	due time.Time
	// respondedAt is the time of the last response. written is the cumulative size of all log
	// entries at that time.
	at      time.Time
	written uint64
}

// sent blocks until the rate limit allows the next message to member id. It is called after a
// maximum-length batch of entries, which suggests that the member is catching up. began is when the
// batch was sent.
func (p *pacer) sent(id raft.ServerID, entries []*raft.Log, began time.Time) {
	if !p.isNonvoter(id) {
		return
	}
	bytes := 0
	for _, e := range entries {
		bytes += len(e.Data)
	}
	p.wait(p.next(id, bytes, began, time.Now()))
}

// next charges bytes against the rate limit of member id, and returns the delay before the next
// message.
func (p *pacer) next(id raft.ServerID, bytes int, began, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	written := uint64(0)
	if p.written != nil {
		written = p.written()
	}
	s := p.peers[id]
	if s == nil || began.Sub(s.at) > 2*maxPaceDelay { // reset the limiter after an idle period
		s = &pacedMember{at: began, written: written}
		if p.peers == nil {
			p.peers = make(map[raft.ServerID]*pacedMember)
		}
		p.peers[id] = s
	}
	rate := float64(nonvoterRate)
	if elapsed := now.Sub(s.at).Seconds(); elapsed > 0 {
		rate = max(rate, 2*float64(written-s.written)/elapsed)
	}
	s.at, s.written = now, written
	if s.due.Before(began) {
		s.due = began // unused time doesn't accumulate into a burst
	}
	s.due = s.due.Add(time.Duration(float64(bytes) / rate * float64(time.Second)))
	if latest := now.Add(maxPaceDelay); s.due.After(latest) {
		s.due = latest
	}
	return s.due.Sub(now)
}

func (p *pacer) wait(d time.Duration) {
	if d <= 0 {
		return
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.closed:
	}
}

// snapshot returns the snapshot reader r, rate-limited if the recipient id is a non-voter.
func (p *pacer) snapshot(id raft.ServerID, term uint64, r io.Reader) io.Reader {
	if !p.isNonvoter(id) {
		return r
	}
	return &pacedReader{pace: p, id: id, term: term, r: r, due: time.Now()}
}

// errTransferObsolete aborts a snapshot transfer that has become useless. Raft would finish it, and
// the receiver can't handle other RPCs meanwhile.
var errTransferObsolete = errors.New("the snapshot was not sent completely, because this member no longer leads in the same term, or the receiver has left the cluster")

// pacedReader limits reads of a snapshot to snapshotRate, unless pacer.isUrgent lifts the limit.
type pacedReader struct {
	pace *pacer
	id   raft.ServerID
	term uint64
	r    io.Reader
	due  time.Time
}

// Read waits until the next bytes may be sent, and reads them.
func (r *pacedReader) Read(b []byte) (int, error) {
	if !r.pace.wanted(r.id, r.term) {
		return 0, errTransferObsolete
	}
	if now := time.Now(); r.due.Before(now) || r.pace.isUrgent(r.id) {
		r.due = now // unused time doesn't accumulate into a burst
	}
	r.pace.wait(time.Until(r.due))
	n, err := r.r.Read(b[:min(len(b), snapshotChunkBytes)])
	r.due = r.due.Add(time.Duration(n) * time.Second / snapshotRate)
	return n, err
}
