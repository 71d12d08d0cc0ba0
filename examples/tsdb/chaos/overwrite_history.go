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
	// watermarks is indexed by key. activeKeys lists the keys that are still being overwritten.
	watermarks []keyWatermarks
	activeKeys [keysPerWriter]int
	nextKey    int
}

// keyWatermarks holds the highest sent and the highest acknowledged value of one key. 0 means none.
type keyWatermarks struct{ sent, acknowledged int }

func newOverwriteHistory(writer int) *overwriteHistory {
	l := &overwriteHistory{writer: writer, watermarks: make([]keyWatermarks, keysPerWriter)}
	for i := range l.activeKeys {
		l.activeKeys[i] = i
	}
	return l
}

// nextWrite returns the next key and value to write, and records that they are sent.
func (l *overwriteHistory) nextWrite() (key, value int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nextKey = (l.nextKey + 1) % keysPerWriter
	key = l.activeKeys[l.nextKey]
	l.watermarks[key].sent++
	return key, l.watermarks[key].sent
}

// recordOutcome records the result of a write. If the write failed, it replaces key with a new key.
func (l *overwriteHistory) recordOutcome(key, sent int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ok {
		l.watermarks[key].acknowledged = sent
		return
	}
	l.activeKeys[l.nextKey] = len(l.watermarks)
	l.watermarks = append(l.watermarks, keyWatermarks{})
}

// minValues returns the minimum value of each key for a read that begins now.
func (l *overwriteHistory) minValues() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	minValues := make([]int, len(l.watermarks))
	for key, v := range l.watermarks {
		minValues[key] = v.acknowledged
	}
	return minValues
}

// check returns an error if a value read was never sent, or is below its key's entry in minValues.
// The caller must obtain minValues before the read starts.
func (l *overwriteHistory) check(minValues []int, found map[int]int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, v := range found {
		if key < 0 || key >= len(l.watermarks) || v < 1 || v > l.watermarks[key].sent {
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
