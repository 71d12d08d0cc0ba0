package recorder

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxReasonWait is how long the feed stays unread while commands with a reason are under way.
const maxReasonWait = time.Second

// reasons holds the reasons that callers gave for commands that don't store one.
type reasons struct {
	mu         sync.Mutex
	running    int
	byRevision map[uint64]string
	// waitingSince is when take first refused, or zero.
	waitingSince time.Time
}

// WithReason calls propose, and gives the events of its command a reason.
func (r *Recorder) WithReason(reason string, propose func() (state.Result, error)) (state.Result, error) {
	s := &r.reasons
	s.mu.Lock()
	s.running++
	s.mu.Unlock()

	result, err := propose()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if err == nil && result.RaisedRevision {
		s.byRevision[result.Revision] = clip(reason)
	}
	return result, err
}

// take removes the reasons up to a revision, and returns them. It returns false while a command may
// still add one.
func (s *reasons) take(last uint64) (map[uint64]string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waitingSince = cmp.Or(s.waitingSince, time.Now()); s.running > 0 && time.Since(s.waitingSince) < maxReasonWait {
		return nil, false
	}
	s.waitingSince = time.Time{}
	taken := maps.Clone(s.byRevision)
	maps.DeleteFunc(s.byRevision, func(revision uint64, _ string) bool { return revision <= last })
	return taken, true
}
