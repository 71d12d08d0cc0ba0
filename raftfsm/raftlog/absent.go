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

// absentLogInterval is the shortest time between two lines about absent members.
const absentLogInterval = 5 * time.Second

// absentMembers are the members that did not respond to a request for their vote, before this
// member has seen a metasrv leader. They probably have not been started yet, which is no error.
type absentMembers struct {
	mu       sync.Mutex
	leader   bool // this member has seen a metasrv leader
	names    map[raft.ServerID]string
	loggedAt time.Time
}

// leaderSeen records that there is a metasrv leader. From then on, members that don't respond are
// errors.
func (m *absentMembers) leaderSeen() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leader = true
}

// recentlyLogged reports whether the log has recently named absent members, and there was no
// metasrv leader yet.
func (m *absentMembers) recentlyLogged(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.leader && !m.loggedAt.IsZero() && now.Sub(m.loggedAt) < 2*absentLogInterval
}

// add records a failed request for a vote, from the arguments of raft's log line. waiting reports
// whether there was no metasrv leader yet. text names the absent members if it is time for a line
// about them.
func (m *absentMembers) add(args []any, now time.Time) (text string, waiting bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leader {
		return "", false
	}
	for _, arg := range args {
		server, ok := arg.(raft.Server)
		if !ok {
			continue
		}
		_, again := m.names[server.ID]
		m.names[server.ID] = fmt.Sprintf("%s at %s", server.ID, server.Address)
		// If one member was asked twice, all were asked.
		if again && now.Sub(m.loggedAt) >= absentLogInterval {
			text = strings.Join(slices.Sorted(maps.Values(m.names)), ", ")
			m.loggedAt = now
			clear(m.names)
		}
	}
	return text, true
}

// hadNoLeader reports whether an election begins without a previous leader, from the arguments of
// raft's log line.
func hadNoLeader(args []any) bool {
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "last-leader-id" {
			return fmt.Sprint(args[i+1]) == ""
		}
	}
	return false
}
