// Package keyhistory records the reads and writes that clients make of single keys, and checks with
// porcupine that they are linearizable.
package keyhistory

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// A new key replaces a key that has this many operations, or unknown outcomes. Each unknown
	// outcome can double the work of the checker.
	maxOperations, maxUnknown = 2000, 3
	checkTimeout              = 2 * time.Minute
)

// History records the operations of concurrent clients.
type History struct {
	// AcknowledgedWrites counts the writes that have succeeded.
	AcknowledgedWrites atomic.Int64
	// WrittenBytes has the keys and values of all writes, whatever their outcome.
	WrittenBytes atomic.Int64

	clock        atomic.Int64
	mu           sync.Mutex
	byKey        map[string][]porcupine.Operation
	unknownByKey map[string]int
	// generations counts the replaced keys of each slot that was used.
	generations map[int]int
}

// New returns an empty history.
func New() *History {
	return &History{byKey: map[string][]porcupine.Operation{}, unknownByKey: map[string]int{}, generations: map[int]int{}}
}

// Tick returns a logical time that is after all earlier ones.
func (h *History) Tick() int64 { return h.clock.Add(1) }

// KeyOf returns the current key of a slot.
func (h *History) KeyOf(slot int) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for generation := h.generations[slot]; ; generation++ {
		h.generations[slot] = generation
		key := h.currentKey(slot)
		if len(h.byKey[key]) < maxOperations && h.unknownByKey[key] < maxUnknown {
			return key
		}
	}
}

func (h *History) currentKey(slot int) string {
	return fmt.Sprint("key-", slot, "-", h.generations[slot])
}

// Record adds an operation that has just ended.
func (h *History) Record(client int, key string, began int64, op Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byKey[key] = append(h.byKey[key], op.during(client, began, h.Tick()))
	switch {
	case op.Outcome == Unknown:
		h.unknownByKey[key]++
	case op.Outcome == Succeeded && op.Kind != Get:
		h.AcknowledgedWrites.Add(1)
	}
}

// Keys returns the keys that have operations, sorted.
func (h *History) Keys() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.byKey))
}

// Check fails the test at the first key that is not linearizable, and draws its history in dir. All
// clients must have stopped.
func (h *History) Check(t *testing.T, dir string) {
	counts := map[Outcome]map[Kind]int{Succeeded: {}, Refused: {}, Unknown: {}}
	for _, key := range h.Keys() {
		switch result, info := porcupine.CheckOperationsVerbose(keyModel, h.byKey[key], checkTimeout); result {
		case porcupine.Unknown:
			t.Fatalf("the history of %s was not checked within %s", key, checkTimeout)
		case porcupine.Illegal:
			page := filepath.Join(dir, key+".html")
			t.Errorf("VIOLATION: the history of %s is not linearizable: see %s", key, page)
			if err := porcupine.VisualizePath(keyModel, info, page); err != nil {
				t.Error(err)
			}
			return
		}
		for _, recorded := range h.byKey[key] {
			op := recorded.Input.(Operation)
			counts[op.Outcome][op.Kind]++
		}
	}
	t.Logf("the histories of %d keys are linearizable: %v", len(h.byKey), counts)
}

// Truncate replaces the operations of each key by a put of its value. No request may be running,
// and the last operation of each key must be a read. A write with an unknown outcome may still take
// effect, so its key is replaced. truncate forgets the replaced keys, and returns them.
func (h *History) Truncate() (replaced []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kept := map[string][]porcupine.Operation{}
	for slot := range h.generations {
		key := h.currentKey(slot)
		if operations := h.byKey[key]; h.unknownByKey[key] > 0 {
			h.generations[slot]++
		} else if len(operations) > 0 {
			read := operations[len(operations)-1]
			write := Operation{Kind: Put, Value: read.Input.(Operation).Value, Outcome: Succeeded}
			kept[key] = []porcupine.Operation{write.during(read.ClientId, read.Call, read.Return)}
			delete(h.byKey, key)
		}
	}
	replaced = slices.Sorted(maps.Keys(h.byKey))
	h.byKey = kept
	clear(h.unknownByKey)
	return replaced
}
