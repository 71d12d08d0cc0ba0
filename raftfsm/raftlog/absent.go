package raftlog

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// absentMembersLogInterval is the minimum time between two "waiting for other members" log lines.
const absentMembersLogInterval = 5 * time.Second

// absentMembers tracks the members that fail to respond to vote requests before the first leader is
// seen. They have probably not started yet, so this is not logged as an error.
type absentMembers struct {
	mu        sync.Mutex
	sawLeader bool // this member has seen a metasrv leader
	names     map[raft.ServerID]string
	loggedAt  time.Time
}

// markLeaderSeen records that a metasrv leader exists. Afterwards, failed vote requests are logged
// as errors.
func (m *absentMembers) markLeaderSeen() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sawLeader = true
}

// recentlyLogged reports whether "waiting for other members" was logged recently and no leader has
// been seen yet.
func (m *absentMembers) recentlyLogged(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.sawLeader && !m.loggedAt.IsZero() && now.Sub(m.loggedAt) < 2*absentMembersLogInterval
}

// recordFailedVote records a failed vote request, given the arguments of raft's log line. It
// returns the list of absent members if that list is due to be logged, and whether this member is
// still waiting for its first leader.
func (m *absentMembers) recordFailedVote(args []any, now time.Time) (text string, waiting bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sawLeader {
		return "", false
	}
	for _, arg := range args {
		server, ok := arg.(raft.Server)
		if !ok {
			continue
		}
		_, again := m.names[server.ID]
		m.names[server.ID] = fmt.Sprintf("%s at %s", server.ID, server.Address)
		// Log only at a member's second failure. By then every member has been asked once, so the
		// list of absent members is complete.
		if again && now.Sub(m.loggedAt) >= absentMembersLogInterval {
			text = strings.Join(slices.Sorted(maps.Values(m.names)), ", ")
			m.loggedAt = now
			clear(m.names)
		}
	}
	return text, true
}

// hadNoLeader reports whether args, from raft's log line about a heartbeat timeout, show that there
// was no previous leader.
func hadNoLeader(args []any) bool {
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "last-leader-id" {
			return fmt.Sprint(args[i+1]) == ""
		}
	}
	return false
}
