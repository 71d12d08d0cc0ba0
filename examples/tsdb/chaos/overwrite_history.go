package main

import (
	"fmt"
	"sync"
)

// keysPerWriter is how many keys a writer overwrites in turn.
const keysPerWriter = 5

// overwriteHistory tracks one writer's updates to a table with a primary key. Each key's values
// increase, so a read reveals lost or resurrected writes.
//
// After a write with an unknown outcome, the writer switches to a new key, because that write may
// still be applied later.
type overwriteHistory struct {
	writer int

	mu sync.Mutex
	// values is indexed by key. activeKeys lists the keys that are still being overwritten.
	values  []value
	current [keysPerWriter]int
	nextKey int
}

// value holds the highest sent and the highest acknowledged value of one key. 0 means none.
type value struct{ sent, acknowledged int }

func newOverwriteHistory(writer int) *overwriteHistory {
	l := &overwriteHistory{writer: writer, values: make([]value, keysPerWriter)}
	for i := range l.current {
		l.current[i] = i
	}
	return l
}

// send returns the next key and value to write, and records that they are sent.
func (l *overwriteHistory) send() (key, value int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nextKey = (l.nextKey + 1) % keysPerWriter
	key = l.current[l.nextKey]
	l.values[key].sent++
	return key, l.values[key].sent
}

// recordOutcome records the result of a write. If the write failed, it replaces key with a new key.
func (l *overwriteHistory) recordOutcome(key, sent int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ok {
		l.values[key].acknowledged = sent
		return
	}
	l.current[l.nextKey] = len(l.values)
	l.values = append(l.values, value{})
}

// expect returns the minimum value of each key for a read that begins now.
func (l *overwriteHistory) expect() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	minValues := make([]int, len(l.values))
	for key, v := range l.values {
		minValues[key] = v.acknowledged
	}
	return minValues
}

// check returns an error if found has a value that was never sent or is below minValues. Take
// minValues before the read starts.
func (l *overwriteHistory) check(minValues []int, found map[int]int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, v := range found {
		if key < 0 || key >= len(l.values) || v < 1 || v > l.values[key].sent {
			return fmt.Errorf("key %d of writer %d has the value %d, which was never sent", key, l.writer, v)
		}
	}
	for key, want := range minValues {
		switch got, ok := found[key]; {
		case want == 0:
		case !ok:
			return fmt.Errorf("key %d of writer %d is not there, value %d was acknowledged before the read began", key, l.writer, want)
		case got < want:
			return fmt.Errorf("key %d of writer %d has the value %d, value %d was acknowledged before the read began",
				key, l.writer, got, want)
		}
	}
	return nil
}
