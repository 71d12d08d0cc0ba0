package timing

import (
	"container/list"
	"sync"
	"time"
)

// DelayMeter measures how long heartbeats wait in this process.
type DelayMeter struct {
	mu sync.Mutex
	// pending holds the start time of each unfinished heartbeat, oldest first.
	pending  list.List
	finished delaySample
}

// delaySample sums up the delays of some heartbeats.
type delaySample struct {
	count          int
	total, longest time.Duration
}

func (s *delaySample) add(delay time.Duration) {
	s.count++
	s.total += delay
	s.longest = max(s.longest, delay)
}

// Begin records that work on a heartbeat starts. The caller must pass the result to End.
func (m *DelayMeter) Begin() *list.Element {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pending.PushBack(time.Now())
}

// End records that the work on a heartbeat has finished.
func (m *DelayMeter) End(e *list.Element) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.finished.add(time.Since(m.pending.Remove(e).(time.Time)))
}

// take returns the delays of the heartbeats that have finished since the last call. It includes the
// unfinished heartbeats that have waited for longer than overdue.
func (m *DelayMeter) take(now time.Time, overdue time.Duration) delaySample {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.finished
	m.finished = delaySample{}
	for e := m.pending.Front(); e != nil && now.Sub(e.Value.(time.Time)) > overdue; e = e.Next() {
		s.add(now.Sub(e.Value.(time.Time)))
	}
	return s
}
