package raftlog

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// repeatLogInterval is the period in which repeats of a log message about the same member are
// demoted. Raft retries an unreachable member several times a second.
const repeatLogInterval = 10 * time.Second

// repeatFilter detects log lines that repeat within repeatLogInterval.
type repeatFilter struct {
	mu       sync.Mutex
	loggedAt map[string]time.Time
}

// isRepeat reports whether msg was recently logged for the member in args. If not, it records the
// line.
func (r *repeatFilter) isRepeat(msg string, args []any, now time.Time) bool {
	about := msg
	for _, arg := range args {
		switch v := arg.(type) {
		case raft.Server:
			about += " " + string(v.ID)
		case raft.ServerID, raft.ServerAddress:
			about += fmt.Sprint(" ", v)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, loggedAt := r.loggedAt[about]; loggedAt && now.Sub(last) < repeatLogInterval {
		return true
	}
	for key, last := range r.loggedAt {
		if now.Sub(last) >= repeatLogInterval {
			delete(r.loggedAt, key)
		}
	}
	r.loggedAt[about] = now
	return false
}
