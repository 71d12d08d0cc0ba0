package logstore

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// A member that has received a snapshot continues with the log. If the log no longer has the
// entries after the snapshot, the member needs another snapshot. Under load that could repeat
// forever (hashicorp/consul#9609). So each such member pins the log until it has caught up.

// pinTimeout is how long a pin lasts if its member accepts no entries.
const pinTimeout = time.Minute

// Pins keep entries in the log of a metasrv leader that other members need.
type Pins struct {
	// maxBytes is the limit for the bytes of new entries that a pin keeps. Other members must not
	// fill this disk.
	maxBytes uint64
	// written returns the size of all entries so far.
	written func() uint64
	disk    *disk.Space

	hasPins atomic.Bool // held has pins; read without mu
	mu      sync.Mutex
	held    map[raft.ServerID]*Pin
}

// Pin keeps an entry and all later ones for one member. The member has the entry at index, but raft
// compares it before it appends the next one.
type Pin struct {
	index uint64
	// written is the size of all entries when the snapshot was taken.
	written uint64
	// transferring is set during the transfer of the snapshot. After the transfer, since is the
	// time when the member last accepted entries.
	transferring bool
	since        time.Time
}

// NewPins returns pins that keep at most maxBytes of new entries each. written returns the size of
// all entries so far. It may be nil.
func NewPins(maxBytes uint64, written func() uint64, disk *disk.Space) *Pins {
	return &Pins{maxBytes: cmp.Or(maxBytes, DefaultRetention().Bytes), written: written, disk: disk, held: make(map[raft.ServerID]*Pin)}
}

// BeginTransfer records that this member sends another member a snapshot at an index. It returns
// the pin that keeps the later entries in the log.
func (p *Pins) BeginTransfer(id raft.ServerID, index uint64) *Pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := &Pin{index: index, written: p.Written(), transferring: true}
	p.held[id] = held
	p.hasPins.Store(true)
	return held
}

// Written returns the size of all entries so far.
func (p *Pins) Written() uint64 {
	if p.written == nil {
		return 0
	}
	return p.written()
}

// IsUrgent reports whether a transfer must end soon, because new entries have used a quarter of the
// pin's limit. Another quarter is for the rest of the transfer, and half is for catching up.
func (p *Pins) IsUrgent(id raft.ServerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.held[id]
	return held != nil && p.Written()-held.written > p.maxBytes/4
}

// EndTransfer records the end of a transfer, and whether the receiver has the state. If not, it
// needs a later state. This metasrv leader may have begun another transfer in its next term
// already. That transfer has its own pin.
func (p *Pins) EndTransfer(id raft.ServerID, held *Pin, has bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.held[id] != held:
	case has:
		held.transferring, held.since = false, time.Now()
	default:
		p.drop(id)
	}
}

// Acknowledged records that a member has the log up to an index.
func (p *Pins) Acknowledged(id raft.ServerID, index, committed uint64) {
	if !p.hasPins.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.held[id]
	switch {
	case held == nil || held.transferring:
	case index >= committed:
		p.drop(id)
	case index > held.index:
		held.index, held.since = index, time.Now()
	}
}

// drop removes a pin. The caller holds p.mu.
func (p *Pins) drop(id raft.ServerID) {
	delete(p.held, id)
	p.hasPins.Store(len(p.held) > 0)
}

// Before returns the last index that may be dropped. It removes pins if the disk is full, and pins
// that keep too many bytes or whose member is silent.
func (p *Pins) Before() uint64 {
	if p == nil || !p.hasPins.Load() {
		return math.MaxUint64
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	last, written, full := uint64(math.MaxUint64), p.Written(), p.disk.Level() != disk.Enough
	for id, held := range p.held {
		if full || written-held.written > p.maxBytes || !held.transferring && time.Since(held.since) > pinTimeout {
			p.drop(id)
			continue
		}
		last = min(last, held.index-1)
	}
	return last
}
