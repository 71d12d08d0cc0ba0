package raftlog

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// repeatLogInterval is the shortest time between two lines with the same message about the same
// member. While a member is away, raft retries several times a second.
const repeatLogInterval = 10 * time.Second

// repeatFilter has the lines of the last seconds.
type repeatFilter struct {
	mu       sync.Mutex
	loggedAt map[string]time.Time
}

// isRepeat records a line. It reports whether a line with this message about this member was
// written recently.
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
