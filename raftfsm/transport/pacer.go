package transport

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A new member uses all cores and the whole disk to store and execute the log. Where members share
// a machine or a disk, clients of the other members wait meanwhile. Nothing depends on the new
// member before it votes. So until then it receives entries at a limited rate, but always faster
// than new entries come.

const (
	// nonvoterRate is the rate, in bytes of entries per second, for a non-voter. It is about a
	// third of what a core can store and execute.
	nonvoterRate = 4 << 20
	// snapshotRate is the rate for a snapshot, in bytes per second. It is higher, because the
	// member only stores the snapshot.
	snapshotRate = 16 << 20
	// maxPaceDelay limits the wait after one message. The rest of a longer wait is dropped, because
	// the next messages may be small.
	maxPaceDelay = time.Second
	// snapshotChunkBytes is the number of bytes of a snapshot that are sent at a time.
	snapshotChunkBytes = 256 << 10
)

// pacer limits the rate of replication to non-voters.
type pacer struct {
	// written returns the size of all entries so far.
	written func() uint64
	// isUrgent reports whether the transfer of a snapshot to a member must stop soon.
	isUrgent func(raft.ServerID) bool
	// wanted reports whether this member is still the metasrv leader of a term, and the member id
	// is still in the cluster.
	wanted func(id raft.ServerID, term uint64) bool
	closed <-chan struct{}

	mu sync.Mutex
	// nonvoter reports whether a member has no vote. While it is nil, no member is slowed.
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

// pacedMember is the state of one member.
type pacedMember struct {
	// due is the time at which the next message may be sent.
	due time.Time
	// at is the time of the last response, and written is the size of all entries at that time.
	at      time.Time
	written uint64
}

// sent is called when a member has stored a full message, so it probably lacks more entries. It
// returns when the next message may be sent. began is the time at which the message was sent.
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

// next records a message with a number of bytes, and returns the wait before the next one.
func (p *pacer) next(id raft.ServerID, bytes int, began, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	written := uint64(0)
	if p.written != nil {
		written = p.written()
	}
	s := p.peers[id]
	if s == nil || began.Sub(s.at) > 2*maxPaceDelay { // the member got no entries for a while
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
		s.due = began // a slow member gets no credit for later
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

// snapshot returns a reader for a snapshot that is sent to a member in a term.
func (p *pacer) snapshot(id raft.ServerID, term uint64, r io.Reader) io.Reader {
	if !p.isNonvoter(id) {
		return r
	}
	return &pacedReader{pace: p, id: id, term: term, r: r, due: time.Now()}
}

// errTransferObsolete ends the transfer of a snapshot. Raft would complete the transfer, and its
// receiver hears no other member meanwhile.
var errTransferObsolete = errors.New("the snapshot was not sent completely, because this member no longer leads in the same term, or the receiver has left the cluster")

// pacedReader reads at most at snapshotRate, unless the transfer must end soon.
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
		r.due = now // a slow member gets no credit for later
	}
	r.pace.wait(time.Until(r.due))
	n, err := r.r.Read(b[:min(len(b), snapshotChunkBytes)])
	r.due = r.due.Add(time.Duration(n) * time.Second / snapshotRate)
	return n, err
}
