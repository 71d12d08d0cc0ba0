package kithistory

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

// history records the operations of concurrent clients.
type history struct {
	clock, acknowledgedWrites atomic.Int64
	// writtenBytes has the keys and values of all writes, whatever their outcome.
	writtenBytes atomic.Int64

	mu           sync.Mutex
	byKey        map[string][]porcupine.Operation
	unknownByKey map[string]int
	// generations counts the replaced keys of each slot.
	generations [hotKeys + coldKeys]int
}

func newHistory() *history {
	return &history{byKey: map[string][]porcupine.Operation{}, unknownByKey: map[string]int{}}
}

// tick returns a logical time that is after all earlier ones.
func (h *history) tick() int64 { return h.clock.Add(1) }

// keyOf returns the current key of a slot.
func (h *history) keyOf(slot int) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; ; h.generations[slot]++ {
		key := h.currentKey(slot)
		if len(h.byKey[key]) < maxOperations && h.unknownByKey[key] < maxUnknown {
			return key
		}
	}
}

func (h *history) currentKey(slot int) string {
	return fmt.Sprint("key-", slot, "-", h.generations[slot])
}

// record adds an operation that has just ended.
func (h *history) record(client int, key string, began int64, op operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byKey[key] = append(h.byKey[key], op.during(client, began, h.tick()))
	switch {
	case op.outcome == unknown:
		h.unknownByKey[key]++
	case op.outcome == succeeded && op.kind != get:
		h.acknowledgedWrites.Add(1)
	}
}

func (h *history) keys() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.byKey))
}

// check fails the test at the first key that is not linearizable, and draws its history in dir. All
// clients must have stopped.
func (h *history) check(t *testing.T, dir string) {
	counts := map[outcome]map[kind]int{succeeded: {}, refused: {}, unknown: {}}
	for _, key := range h.keys() {
		switch result, info := porcupine.CheckOperationsVerbose(keyModel, h.byKey[key], checkTimeout); result {
		case porcupine.Unknown:
			t.Fatalf("the history of %s was not checked within %s", key, checkTimeout)
		case porcupine.Illegal:
			page := filepath.Join(dir, key+".html")
			t.Errorf("VIOLATION: the history of %s is not linearizable: see %s", key, page)
			must(t, porcupine.VisualizePath(keyModel, info, page))
			return
		}
		for _, recorded := range h.byKey[key] {
			op := recorded.Input.(operation)
			counts[op.outcome][op.kind]++
		}
	}
	t.Logf("the histories of %d keys are linearizable: %v", len(h.byKey), counts)
}

// truncate replaces the operations of each key by a put of its value. No request may be running,
// and the last operation of each key must be a read. A write with an unknown outcome may still take
// effect, so its key is replaced. truncate forgets the replaced keys, and returns them.
func (h *history) truncate() (replaced []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	kept := map[string][]porcupine.Operation{}
	for slot := range h.generations {
		key := h.currentKey(slot)
		if operations := h.byKey[key]; h.unknownByKey[key] > 0 {
			h.generations[slot]++
		} else if len(operations) > 0 {
			read := operations[len(operations)-1]
			write := operation{kind: put, value: read.Input.(operation).value, outcome: succeeded}
			kept[key] = []porcupine.Operation{write.during(read.ClientId, read.Call, read.Return)}
			delete(h.byKey, key)
		}
	}
	replaced = slices.Sorted(maps.Keys(h.byKey))
	h.byKey = kept
	clear(h.unknownByKey)
	return replaced
}

func TestTruncatedHistoryKeepsTheValues(t *testing.T) {
	h := newHistory()
	certain := h.keyOf(0)
	uncertain := h.keyOf(1)
	h.record(0, certain, h.tick(), operation{put, "", "a", succeeded})
	h.record(0, certain, h.tick(), operation{get, "", "a", succeeded})
	h.record(0, uncertain, h.tick(), operation{put, "", "b", unknown})
	h.record(0, uncertain, h.tick(), operation{get, "", "", succeeded})

	if replaced := h.truncate(); !slices.Equal(replaced, []string{uncertain}) {
		t.Errorf("the replaced keys are %q", replaced)
	}
	if h.keyOf(1) == uncertain {
		t.Error("a key with an unknown outcome is still in use")
	}
	if len(h.byKey[certain]) != 1 {
		t.Errorf("the history has %v", h.byKey)
	}
	for value, want := range map[string]bool{"a": true, "": false} {
		read := operation{get, "", value, succeeded}.during(0, h.tick(), h.tick())
		if got := porcupine.CheckOperations(keyModel, append(h.byKey[certain], read)); got != want {
			t.Errorf("a read of %q: linearizable: %t", value, got)
		}
	}
}
