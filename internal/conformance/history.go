package conformance

import (
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// pending is the return time of a write with an unknown outcome, which may take effect at any time.
const pending = math.MaxInt64

// access is a write of a unique value, or a read with its result.
type access struct {
	write bool
	value string
}

// registerModel is the sequential specification of one key.
var registerModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		a := input.(access)
		return a.write || a.value == state, a.value
	},
	DescribeOperation: func(input, _ any) string {
		a := input.(access)
		if a.write {
			return "write " + a.value
		}
		return fmt.Sprintf("read %.40q", a.value)
	},
}

// history records the operations of concurrent clients.
type history struct {
	mu    sync.Mutex
	byKey map[string][]porcupine.Operation
	// reads and writes count the successful operations.
	reads, writes int
}

func newHistory() *history { return &history{byKey: map[string][]porcupine.Operation{}} }

func (h *history) record(key []byte, op porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byKey[string(key)] = append(h.byKey[string(key)], op)
	if !op.Input.(access).write {
		h.reads++
	} else if op.Return != pending {
		h.writes++
	}
}

func (h *history) counts() (reads, writes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.reads, h.writes
}

// check returns a Violation if the history of a key is not linearizable, and draws it in dir.
func (h *history) check(dir string, timeout time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(h.byKey)) {
		switch result, info := porcupine.CheckOperationsVerbose(registerModel, h.byKey[key], timeout); result {
		case porcupine.Ok:
		case porcupine.Unknown:
			return fmt.Errorf("the history of %s was not checked within %s", key, timeout)
		case porcupine.Illegal:
			page := filepath.Join(dir, "history.html")
			if err := porcupine.VisualizePath(registerModel, info, page); err != nil {
				return API.broken("the reads and writes of %s are not linearizable, and can't be drawn: %v", key, err)
			}
			return API.broken("the reads and writes of %s are not linearizable: see %s", key, page)
		}
	}
	return nil
}
