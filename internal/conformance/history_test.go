package conformance

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestHistories(t *testing.T) {
	put := func(value string, from, to int64) porcupine.Operation {
		return porcupine.Operation{Input: access{write: true, value: value}, Call: from, Return: to}
	}
	get := func(value string, at int64) porcupine.Operation {
		return porcupine.Operation{ClientId: 1, Input: access{value: value}, Call: at, Return: at + 1}
	}
	for name, c := range map[string]struct {
		linearizable bool
		operations   []porcupine.Operation
	}{
		"reads during a write":     {true, []porcupine.Operation{put("a", 0, 9), get("", 1), get("a", 3)}},
		"a failed write is lost":   {true, []porcupine.Operation{put("a", 0, pending), get("", 1)}},
		"a failed write is late":   {true, []porcupine.Operation{put("a", 0, pending), put("b", 1, 2), get("a", 3)}},
		"a stale read":             {false, []porcupine.Operation{put("a", 0, 1), put("b", 2, 3), get("a", 4)}},
		"a dirty read":             {false, []porcupine.Operation{put("a", 0, pending), get("a", 1), get("", 3)}},
		"a retry is applied again": {false, []porcupine.Operation{put("a", 0, 9), get("a", 1), put("b", 3, 4), get("a", 5)}},
	} {
		h, dir := newHistory(), t.TempDir()
		for _, op := range c.operations {
			h.record(keyOf(1), op)
		}
		err := h.check(dir, 0)
		if _, violated := errors.AsType[*Violation](err); violated == c.linearizable {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(filepath.Join(dir, "history.html")); err != nil && !c.linearizable {
			t.Errorf("%s: %v", name, err)
		}
	}
}
