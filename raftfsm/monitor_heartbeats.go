package raftfsm

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// silences records which members don't answer the heartbeats of raft while this member leads.
type silences struct {
	mu sync.Mutex
	// heard has the time of the last answer of each such member.
	heard map[raft.ServerID]time.Time
}

// watch observes the heartbeats of raft until raft ends.
func (s *silences) watch(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		s.observe(o.Data)
		return false
	}))
}

// observe is called by raft's goroutines, so it must not block.
func (s *silences) observe(data any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch o := data.(type) {
	case raft.RaftState:
		s.heard = nil // another member may lead, or have led
	case raft.FailedHeartbeatObservation:
		if s.heard == nil {
			s.heard = make(map[raft.ServerID]time.Time)
		}
		s.heard[o.PeerID] = o.LastContact
	case raft.ResumedHeartbeatObservation:
		delete(s.heard, o.PeerID)
	}
}

// of returns how long a member has not answered. It returns 0 if the member answers, or has been
// silent for less than limit.
func (s *silences) of(id raft.ServerID, limit time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	heard, silent := s.heard[id]
	if age := time.Since(heard); silent && age >= limit {
		return age
	}
	return 0
}
