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
	// lastContact has the time of the last response of each such member.
	lastContact map[raft.ServerID]time.Time
}

// watch observes the heartbeats of raft until raft ends.
func (s *heartbeatFailures) watch(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		s.observe(o.Data)
		return false
	}))
}

// observe is called by raft's goroutines, so it must not block.
func (s *heartbeatFailures) observe(data any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch o := data.(type) {
	case raft.RaftState:
		s.lastContact = nil // another member may lead, or have led
	case raft.FailedHeartbeatObservation:
		if s.lastContact == nil {
			s.lastContact = make(map[raft.ServerID]time.Time)
		}
		s.lastContact[o.PeerID] = o.LastContact
	case raft.ResumedHeartbeatObservation:
		delete(s.lastContact, o.PeerID)
	}
}

// silentFor returns how long a member has not responded. It returns 0 if the member responds, or
// has been silent for less than limit.
func (s *heartbeatFailures) silentFor(id raft.ServerID, limit time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	heard, silent := s.lastContact[id]
	if age := time.Since(heard); silent && age >= limit {
		return age
	}
	return 0
}
