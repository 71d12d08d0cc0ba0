package linear

import (
	"fmt"
	"time"
)

// Expiry records that a session had expired. Its response has no content.
type Expiry struct {
	Session uint64
	// Idle is the time since the client certainly last used the session. TTL is how long the
	// cluster keeps an unused session.
	Idle, TTL time.Duration
}

// timeTolerance is the tolerance for the cluster's times, because it counts in milliseconds.
const timeTolerance = 5 * time.Millisecond

// checkExpiries returns the sessions that expired too early.
func checkExpiries(ops []Op) (problems []string) {
	for _, op := range ops {
		if e, ok := op.In.(Expiry); ok && e.Idle+timeTolerance < e.TTL {
			problems = append(problems, fmt.Sprintf("session %d had expired %s after its last use, it was to live for %s", e.Session, e.Idle, e.TTL))
		}
	}
	return problems
}
