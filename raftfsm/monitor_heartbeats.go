package raftfsm

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatFailures records which members don't respond to the heartbeats of raft while this member
// leads.
type heartbeatFailures struct {
	mu sync.Mutex
	// lastContact maps each unresponsive member to the time of its last response.
	lastContact map[raft.ServerID]time.Time
}

// watch registers an observer for the failed and resumed heartbeats of r.
func (s *heartbeatFailures) watch(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		s.observe(o.Data)
		return false
	}))
}

// observe updates lastContact from a raft observation. Raft's goroutines call it, so it must not
// block.
func (s *heartbeatFailures) observe(data any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch o := data.(type) {
	case raft.RaftState:
		s.lastContact = nil // a role change makes the contact times stale
	case raft.FailedHeartbeatObservation:
		if s.lastContact == nil {
			s.lastContact = make(map[raft.ServerID]time.Time)
		}
		s.lastContact[o.PeerID] = o.LastContact
	case raft.ResumedHeartbeatObservation:
		delete(s.lastContact, o.PeerID)
	}
}

// unresponsiveDuration returns how long a member has not responded. It returns 0 if the member
// responds, or has been silent for less than limit.
func (s *heartbeatFailures) unresponsiveDuration(id raft.ServerID, limit time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	heard, silent := s.lastContact[id]
	if age := time.Since(heard); silent && age >= limit {
		return age
	}
	return 0
}
