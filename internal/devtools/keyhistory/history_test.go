package keyhistory

import (
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"

	"github.com/metasrv/metasrv/internal/devtools/disputed"
)

func TestKeyModel(t *testing.T) {
	either := disputed.Value("b", 2)
	read := func(value string) Operation { return Operation{Get, "", value, Succeeded} }
	for name, test := range map[string]struct {
		afterPutOfA []Operation
		want        bool
	}{
		"lost put":         {[]Operation{read("")}, false},
		"refused put":      {[]Operation{{Put, "", "b", Refused}}, false},
		"lost delete":      {[]Operation{{Delete, "", "", Succeeded}, read("a")}, false},
		"late delete":      {[]Operation{{Delete, "", "", Unknown}, read("a"), read("")}, true},
		"applied twice":    {[]Operation{{Put, "", "b", Unknown}, read("b"), {Put, "", "c", Succeeded}, read("b")}, false},
		"match":            {[]Operation{{CompareAndSet, "a", "b", Succeeded}, read("b")}, true},
		"refused match":    {[]Operation{{CompareAndSet, "a", "b", Refused}}, false},
		"mismatch":         {[]Operation{{CompareAndSet, "", "b", Refused}, read("a")}, true},
		"ignored mismatch": {[]Operation{{CompareAndSet, "", "b", Succeeded}}, false},
		"unknown mismatch": {[]Operation{{CompareAndSet, "", "b", Unknown}, read("b")}, false},
		"refused dispute":  {[]Operation{{Put, "", either, Refused}, read("a")}, true},
		"applied dispute":  {[]Operation{{Put, "", either, Succeeded}, read(either)}, true},
		"late dispute":     {[]Operation{{Put, "", either, Refused}, read(either)}, false},
		"lost dispute":     {[]Operation{{Put, "", either, Succeeded}, read("a")}, false},
	} {
		var history []porcupine.Operation
		for i, op := range append([]Operation{{Put, "", "a", Succeeded}}, test.afterPutOfA...) {
			history = append(history, op.during(0, int64(2*i), int64(2*i+1)))
		}
		if got := porcupine.CheckOperations(keyModel, history); got != test.want {
			t.Errorf("%s: linearizable: %t", name, got)
		}
	}
}

func TestTruncatedHistoryKeepsTheValues(t *testing.T) {
	h := New()
	certain := h.KeyOf(0)
	uncertain := h.KeyOf(1)
	h.Record(0, certain, h.Tick(), Operation{Put, "", "a", Succeeded})
	h.Record(0, certain, h.Tick(), Operation{Get, "", "a", Succeeded})
	h.Record(0, uncertain, h.Tick(), Operation{Put, "", "b", Unknown})
	h.Record(0, uncertain, h.Tick(), Operation{Get, "", "", Succeeded})

	if replaced := h.Truncate(); !slices.Equal(replaced, []string{uncertain}) {
		t.Errorf("the replaced keys are %q", replaced)
	}
	if h.KeyOf(1) == uncertain {
		t.Error("a key with an unknown outcome is still in use")
	}
	if len(h.byKey[certain]) != 1 {
		t.Errorf("the history has %v", h.byKey)
	}
	for value, want := range map[string]bool{"a": true, "": false} {
		read := Operation{Get, "", value, Succeeded}.during(0, h.Tick(), h.Tick())
		if got := porcupine.CheckOperations(keyModel, append(h.byKey[certain], read)); got != want {
			t.Errorf("a read of %q: linearizable: %t", value, got)
		}
	}
}
