package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// progressTracker records how fast the other members write the log. It measures the messages with
// entries that raft sends them.
type progressTracker struct {
	mu      sync.Mutex
	members map[raft.ServerID]Progress
}

// Progress is the progress of one member.
type Progress struct {
	// Sent counts the messages. pending is when the latest message was sent, zero once it has a
	// response.
	Sent    uint64
	pending time.Time
	// Stored is the latest message whose entries the member has stored. Took is how long the
	// response took.
	Stored Message
	Took   time.Duration
}

// Message is a message with entries. The zero value is a message without entries.
type Message struct {
	Number uint64
	at     time.Time
	// Last is the index of its last entry.
	Last uint64
}

func newProgressTracker() *progressTracker {
	return &progressTracker{members: make(map[raft.ServerID]Progress)}
}

// begin records that a message is sent to a member.
func (p *progressTracker) begin(id raft.ServerID, req *raft.AppendEntriesRequest) Message {
	if len(req.Entries) == 0 {
		return Message{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	m.Sent++
	m.pending = time.Now()
	p.members[id] = m
	return Message{Number: m.Sent, at: m.pending, Last: req.PrevLogEntry + uint64(len(req.Entries))}
}

// end records that a message has ended, and whether the member has stored its entries.
func (p *progressTracker) end(id raft.ServerID, message Message, stored bool) {
	if message.Number == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	if stored && message.Number > m.Stored.Number {
		m.Stored, m.Took = message, time.Since(message.at)
	}
	if message.Number == m.Sent { // otherwise a message of an earlier term has ended late
		m.pending = time.Time{}
	}
	p.members[id] = m
}

// of returns the progress of a member.
func (p *progressTracker) of(id raft.ServerID) Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.members[id]
}

// PendingFor returns how long the latest message has waited for its response, 0 if it has a
// response.
func (m Progress) PendingFor() time.Duration {
	if m.pending.IsZero() {
		return 0
	}
	return time.Since(m.pending)
}
