package raftlog

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// repeatLogInterval is how long repeats of a log message about the same member are logged only at
// debug level. Raft would otherwise flood the log, because it retries an unreachable member several
// times a second.
const repeatLogInterval = 10 * time.Second

// repeatFilter detects log lines that repeat within repeatLogInterval.
type repeatFilter struct {
	mu       sync.Mutex
	loggedAt map[string]time.Time
}

// isRepeat reports whether msg was recently logged for the member in args. If not, it records the
// line.
func (r *repeatFilter) isRepeat(msg string, args []any, now time.Time) bool {
	lineKey := msg
	for _, arg := range args {
		switch v := arg.(type) {
		case raft.Server:
			lineKey += " " + string(v.ID)
		case raft.ServerID, raft.ServerAddress:
			lineKey += fmt.Sprint(" ", v)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.loggedAt[lineKey]; ok && now.Sub(last) < repeatLogInterval {
		return true
	}
	for key, last := range r.loggedAt {
		if now.Sub(last) >= repeatLogInterval {
			delete(r.loggedAt, key)
		}
	}
	r.loggedAt[lineKey] = now
	return false
}
