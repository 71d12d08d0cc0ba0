package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// progressTracker tracks the replication progress and AppendEntries latency of each follower.
type progressTracker struct {
	mu      sync.Mutex
	members map[raft.ServerID]Progress
}

// Progress is the replication progress and latency of one follower.
type Progress struct {
	// Sent counts the AppendEntries requests that carried entries. pendingSince is when the wait
	// for the next response began, or zero if none is in flight.
	Sent         uint64
	pendingSince time.Time
	// Stored is the latest request that the follower has acknowledged. Took is its round-trip time.
	Stored Message
	Took   time.Duration
	// unansweredSince is when the first request of unansweredTerm was sent that still lacks a
	// response. Heartbeats don't count, and retries don't start the time again.
	unansweredSince time.Time
	unansweredTerm  uint64
}

// Message identifies one AppendEntries request. The zero value stands for a request without
// entries, which is not tracked.
type Message struct {
	Number uint64
	sentAt time.Time
	// Last is the log index of the last entry in the request.
	Last uint64
}

func newProgressTracker() *progressTracker {
	return &progressTracker{members: make(map[raft.ServerID]Progress)}
}

// begin records that req is being sent to member id. Pass the result to end.
func (p *progressTracker) begin(id raft.ServerID, req *raft.AppendEntriesRequest) Message {
	if len(req.Entries) == 0 {
		return Message{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	m.Sent++
	now := time.Now()
	if m.pendingSince.IsZero() {
		m.pendingSince = now
	}
	p.members[id] = m
	return Message{Number: m.Sent, sentAt: now, Last: req.PrevLogEntry + uint64(len(req.Entries))}
}

// end records that a request has completed. stored is true if member id has acknowledged its
// entries.
func (p *progressTracker) end(id raft.ServerID, message Message, stored bool) {
	if message.Number == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.members[id]
	if stored && message.Number > m.Stored.Number {
		m.Stored, m.Took = message, time.Since(message.sentAt)
	}
	switch {
	case message.Number == m.Sent:
		m.pendingSince = time.Time{}
	case stored && !m.pendingSince.IsZero():
		m.pendingSince = time.Now()
	}
	p.members[id] = m
}

// expectResponse records that a request other than a heartbeat is being sent to member id in term.
// Pass the request's error to the result.
func (p *progressTracker) expectResponse(id raft.ServerID, term uint64) (done func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.members[id]; term > m.unansweredTerm || m.unansweredSince.IsZero() {
		m.unansweredSince, m.unansweredTerm = time.Now(), term
		p.members[id] = m
	}
	return func(err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if m := p.members[id]; err == nil && term == m.unansweredTerm {
			m.unansweredSince = time.Time{}
			p.members[id] = m
		}
	}
}

// progressOf returns the replication progress of member id.
func (p *progressTracker) progressOf(id raft.ServerID) Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.members[id]
}

// UnansweredFor returns how long the follower has responded to nothing but heartbeats in term,
// although it was sent more.
func (m Progress) UnansweredFor(term uint64) time.Duration {
	if m.unansweredSince.IsZero() || m.unansweredTerm != term {
		return 0
	}
	return time.Since(m.unansweredSince)
}

// PendingFor returns how long the requests in flight have had no response, or 0 if there are none.
func (m Progress) PendingFor() time.Duration {
	if m.pendingSince.IsZero() {
		return 0
	}
	return time.Since(m.pendingSince)
}
