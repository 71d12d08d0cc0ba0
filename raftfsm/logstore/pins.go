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

// After installing a snapshot, a member catches up from the leader's log. If those entries have
// been compacted, it needs another snapshot, and under load this can repeat forever
// (hashicorp/consul#9609). So the leader pins the entries until the member has caught up.

// pinTimeout is how long log entries stay pinned for a member that makes no progress.
const pinTimeout = time.Minute

// Pins protects the metasrv leader's log entries from compaction while recipients of a snapshot
// still need them.
type Pins struct {
	// maxBytes is how far the log may grow before a pin is released, so that a slow member can't
	// fill the leader's disk.
	maxBytes uint64
	// bytesWritten returns the cumulative size of all log entries, in bytes.
	bytesWritten func() uint64
	disk         *disk.Space

	hasPins  atomic.Bool // whether any pin exists; read without mu
	mu       sync.Mutex
	byMember map[raft.ServerID]*Pin
}

// Pin prevents compaction of the log entries that one member still needs, starting at index. The
// member already has the entry at index, but raft needs that entry's term to send the next one.
type Pin struct {
	index uint64
	// bytesWrittenAtStart is the value of Pins.BytesWritten when the pin was created.
	bytesWrittenAtStart uint64
	// transferring is set while the snapshot is being sent. lastProgress is when the member last
	// acknowledged the snapshot or new entries.
	transferring bool
	lastProgress time.Time
}

// NewPins returns an empty set of pins. A pin is released once the log has grown by maxBytes.
// bytesWritten returns the cumulative size of all entries, and may be nil.
func NewPins(maxBytes uint64, bytesWritten func() uint64, disk *disk.Space) *Pins {
	return &Pins{maxBytes: cmp.Or(maxBytes, DefaultRetention().Bytes), bytesWritten: bytesWritten, disk: disk, byMember: make(map[raft.ServerID]*Pin)}
}

// BeginTransfer pins the log from index on, before a snapshot at that index is sent to member id.
// Pass the result to EndTransfer.
func (p *Pins) BeginTransfer(id raft.ServerID, index uint64) *Pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := &Pin{index: index, bytesWrittenAtStart: p.BytesWritten(), transferring: true}
	p.byMember[id] = held
	p.hasPins.Store(true)
	return held
}

// BytesWritten returns the cumulative size of all log entries, in bytes.
func (p *Pins) BytesWritten() uint64 {
	if p.bytesWritten == nil {
		return 0
	}
	return p.bytesWritten()
}

// IsTransferUrgent reports whether the snapshot transfer to member id must speed up. The member's
// pin expires when the log has grown by maxBytes, and a transfer is urgent after a quarter of that
// growth. This leaves a quarter for the rest of the transfer, and half for catching up.
func (p *Pins) IsTransferUrgent(id raft.ServerID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.byMember[id]
	return held != nil && p.BytesWritten()-held.bytesWrittenAtStart > p.maxBytes/4
}

// EndTransfer records the end of a snapshot transfer to id. It releases pin unless the snapshot was
// installed. It does nothing if a newer transfer, started in a later term, has replaced pin.
func (p *Pins) EndTransfer(id raft.ServerID, pin *Pin, installed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.byMember[id] != pin:
	case installed:
		pin.transferring, pin.lastProgress = false, time.Now()
	default:
		p.drop(id)
	}
}

// AdvancePin records that member id has stored the log up to index, and advances its pin. The pin
// is released once the member has reached commitIndex.
func (p *Pins) AdvancePin(id raft.ServerID, index, commitIndex uint64) {
	if !p.hasPins.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.byMember[id]
	switch {
	case held == nil || held.transferring:
	case index >= commitIndex:
		p.drop(id)
	case index > held.index:
		held.index, held.lastProgress = index, time.Now()
	}
}

// drop removes a pin. The caller holds p.mu.
func (p *Pins) drop(id raft.ServerID) {
	delete(p.byMember, id)
	p.hasPins.Store(len(p.byMember) > 0)
}

// MaxDroppableIndex returns the highest log index that no pin protects from compaction. It first
// releases pins that are over their size limit or have timed out, and all pins if the disk is full.
func (p *Pins) MaxDroppableIndex() uint64 {
	if p == nil || !p.hasPins.Load() {
		return math.MaxUint64
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	last, written, full := uint64(math.MaxUint64), p.BytesWritten(), p.disk.Level() != disk.LevelOK
	for id, held := range p.byMember {
		if full || written-held.bytesWrittenAtStart > p.maxBytes || !held.transferring && time.Since(held.lastProgress) > pinTimeout {
			p.drop(id)
			continue
		}
		last = min(last, held.index-1)
	}
	return last
}
