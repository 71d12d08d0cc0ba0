package linear

import (
	"fmt"
	"time"
)

// SessionExpiry records that a client found its session expired. It has an empty response.
type SessionExpiry struct {
	Session uint64
	// Idle is the time since the last confirmed use of the session. TTL is the session's idle
	// timeout.
	Idle, TTL time.Duration
}

// timeTolerance allows for rounding, because the cluster measures time in milliseconds.
const timeTolerance = 5 * time.Millisecond

// checkSessionExpiries returns the sessions that expired too early.
func checkSessionExpiries(ops []Op) (problems []string) {
	for _, op := range ops {
		if e, ok := op.In.(SessionExpiry); ok && e.Idle+timeTolerance < e.TTL {
			problems = append(problems, fmt.Sprintf("session %d had expired %s after its last use, it was to live for %s", e.Session, e.Idle, e.TTL))
		}
	}
	return problems
}
