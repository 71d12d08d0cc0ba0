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
// The limit always exceeds the current write rate, so the non-voter still catches up.

const (
	// nonvoterBytesPerSecond is the base rate limit for replicating entries to a non-voter, in
	// bytes per second. It is about a third of what one core can store and apply.
	nonvoterBytesPerSecond = 4 << 20
	// snapshotBytesPerSecond is the rate limit for sending a snapshot to a non-voter, in bytes per
	// second. It exceeds nonvoterBytesPerSecond, because a snapshot is only stored, not executed.
	snapshotBytesPerSecond = 16 << 20
	// maxPaceDelay caps the rate limiter's delay after one message. Any delay beyond the cap is
	// dropped, so that one huge message doesn't hold up the small messages after it.
	maxPaceDelay = time.Second
	// snapshotChunkBytes is the number of bytes of a snapshot that are sent at a time.
	snapshotChunkBytes = 256 << 10
)

// pacer limits the rate of replication to non-voters.
type pacer struct {
	// bytesWritten returns the cumulative size of all log entries, in bytes.
	bytesWritten func() uint64
	// isUrgent reports whether the snapshot for a member must bypass the rate limit, because too
	// much log is being retained for it.
	isUrgent func(raft.ServerID) bool
	// replicatesTo reports whether this member is still the leader of term and id is still in the
	// cluster.
	replicatesTo func(id raft.ServerID, term uint64) bool
	closed       <-chan struct{}

	mu sync.Mutex
	// nonvoter reports whether a member is a non-voter. If it is nil, no rate limit applies.
	nonvoter func(raft.ServerID) bool
	peers    map[raft.ServerID]*pacedMember
}

func (p *pacer) setIsNonvoterFunc(nonvoter func(raft.ServerID) bool) {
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
	// nextSendAt is the time at which the next message may be sent.
	nextSendAt time.Time
	// respondedAt is the time of the last response. bytesWritten is the cumulative size of all log
	// entries at that time.
	respondedAt  time.Time
	bytesWritten uint64
}

// throttleAfterSend blocks until the rate limit allows the next message to member id. It is only
// called after a full batch of entries, because that indicates a member that is catching up. sentAt
// is when the batch was sent.
func (p *pacer) throttleAfterSend(id raft.ServerID, entries []*raft.Log, sentAt time.Time) {
	if !p.isNonvoter(id) {
		return
	}
	p.wait(p.nextDelay(id, dataBytes(entries), sentAt, time.Now()))
}

// nextDelay charges bytes against the rate limit of member id, and returns the delay before the
// next message.
func (p *pacer) nextDelay(id raft.ServerID, bytes int, sentAt, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	bytesWritten := uint64(0)
	if p.bytesWritten != nil {
		bytesWritten = p.bytesWritten()
	}
	s := p.peers[id]
	if s == nil || sentAt.Sub(s.respondedAt) > 2*maxPaceDelay { // reset the limiter after an idle period
		s = &pacedMember{respondedAt: sentAt, bytesWritten: bytesWritten}
		if p.peers == nil {
			p.peers = make(map[raft.ServerID]*pacedMember)
		}
		p.peers[id] = s
	}
	rate := float64(nonvoterBytesPerSecond)
	if elapsed := now.Sub(s.respondedAt).Seconds(); elapsed > 0 {
		rate = max(rate, 2*float64(bytesWritten-s.bytesWritten)/elapsed)
	}
	s.respondedAt, s.bytesWritten = now, bytesWritten
	if s.nextSendAt.Before(sentAt) {
		s.nextSendAt = sentAt // unused time doesn't accumulate into a burst
	}
	s.nextSendAt = s.nextSendAt.Add(time.Duration(float64(bytes) / rate * float64(time.Second)))
	if latest := now.Add(maxPaceDelay); s.nextSendAt.After(latest) {
		s.nextSendAt = latest
	}
	return s.nextSendAt.Sub(now)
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

// throttleSnapshot returns the snapshot reader r, rate-limited if the recipient id is a non-voter.
func (p *pacer) throttleSnapshot(id raft.ServerID, term uint64, r io.Reader) io.Reader {
	if !p.isNonvoter(id) {
		return r
	}
	return &pacedReader{pacer: p, id: id, term: term, r: r, nextReadAt: time.Now()}
}

// errTransferObsolete aborts a snapshot transfer after the sender's term has ended or the receiver
// was removed. Raft itself would complete the transfer, during which the receiver can't handle
// other RPCs.
var errTransferObsolete = errors.New("the snapshot was not sent completely, because this member no longer leads in the same term, or the receiver has left the cluster")

// pacedReader limits reads of a snapshot to snapshotBytesPerSecond, unless pacer.isUrgent lifts the
// limit.
type pacedReader struct {
	pacer      *pacer
	id         raft.ServerID
	term       uint64
	r          io.Reader
	nextReadAt time.Time
}

// Read waits until the next bytes may be sent, and reads them.
func (r *pacedReader) Read(b []byte) (int, error) {
	if !r.pacer.replicatesTo(r.id, r.term) {
		return 0, errTransferObsolete
	}
	if now := time.Now(); r.nextReadAt.Before(now) || r.pacer.isUrgent(r.id) {
		r.nextReadAt = now // unused time doesn't accumulate into a burst
	}
	r.pacer.wait(time.Until(r.nextReadAt))
	n, err := r.r.Read(b[:min(len(b), snapshotChunkBytes)])
	r.nextReadAt = r.nextReadAt.Add(time.Duration(n) * time.Second / snapshotBytesPerSecond)
	return n, err
}
