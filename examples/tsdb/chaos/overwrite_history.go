package main

import (
	"fmt"
	"sync"
)

// keysPerWriter is how many keys a writer overwrites in turn.
const keysPerWriter = 5

// overwriteHistory tracks the writes of one writer to a table with a primary key. The writer
// overwrites a few keys with rising values. So a read shows if a write was lost, or if an old write
// came back.
//
// If the outcome of a write is unknown, the write may still be stored later. So the writer replaces
// the key by a new key.
type overwriteHistory struct {
	writer int

	mu sync.Mutex
	// values has the state of each key. current has the keys that the writer uses now.
	values  []value
	current [keysPerWriter]int
	nextKey int
}

// value has the highest value that was sent for a key, and the highest acknowledged value. 0 means
// none.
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

// recordOutcome records whether a value was acknowledged.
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

// check returns an error if the values that a read has found are wrong. minValues is the result of
// expect from before the read.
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
