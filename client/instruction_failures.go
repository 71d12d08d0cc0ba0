package client

import (
	"maps"
	"sync"
	"time"
)

// failureLogPeriod is the minimum time between two log lines for the same failure. metasrv resends
// a failed instruction with each heartbeat, so a persistent error would flood the log.
const failureLogPeriod = time.Minute

// failureLogThrottle remembers each replica's last logged instruction error, to suppress
// duplicates for failureLogPeriod.
type failureLogThrottle struct {
	mu     sync.Mutex
	logged map[uint64]loggedFailure
}

type loggedFailure struct {
	text string
	at   time.Time
}

// shouldLog records a failure, and reports whether it must be logged.
func (f *failureLogThrottle) shouldLog(replica uint64, text string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last, ok := f.logged[replica]; ok && last.text == text && now.Sub(last.at) < failureLogPeriod {
		return false
	}
	maps.DeleteFunc(f.logged, func(_ uint64, last loggedFailure) bool {
		return now.Sub(last.at) >= failureLogPeriod
	})
	if f.logged == nil {
		f.logged = map[uint64]loggedFailure{}
	}
	f.logged[replica] = loggedFailure{text, now}
	return true
}
