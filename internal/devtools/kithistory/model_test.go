package kithistory

import (
	"fmt"
	"math"
	"testing"

	"github.com/anishathalye/porcupine"

	"github.com/metasrv/metasrv/internal/devtools/disputed"
)

type kind string

const (
	get           kind = "get"
	put           kind = "put"
	remove        kind = "delete"
	compareAndSet kind = "compare-and-set"
)

type outcome string

const (
	succeeded outcome = "succeeded"
	refused   outcome = "refused"
	unknown   outcome = "unknown"
)

// operation is a request for one key, with its result. An empty value means that the key is absent.
type operation struct {
	kind kind
	// value is what was read or written. old is what a compare-and-set expects.
	old, value string
	outcome    outcome
}

// during returns op as a part of a history. With an unknown outcome, it may take effect at any
// later time.
func (op operation) during(client int, began, ended int64) porcupine.Operation {
	if op.outcome == unknown {
		ended = math.MaxInt64
	}
	return porcupine.Operation{ClientId: client, Input: op, Call: began, Return: ended}
}

// keyModel is the sequential specification of one key. A write of a disputed value may be applied
// or refused, but only as its client has seen it.
var keyModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		switch op := input.(operation); {
		case op.kind == get:
			return op.outcome == succeeded && op.value == state, state
		case op.outcome == refused && disputed.IsDisputed(op.value):
			return true, state
		case op.kind == compareAndSet && op.old != state:
			return op.outcome != succeeded, state
		default:
			return op.outcome != refused, op.value
		}
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}

func TestKeyModel(t *testing.T) {
	either := disputed.Value("b", 2)
	read := func(value string) operation { return operation{get, "", value, succeeded} }
	for name, test := range map[string]struct {
		afterPutOfA []operation
		want        bool
	}{
		"lost put":         {[]operation{read("")}, false},
		"refused put":      {[]operation{{put, "", "b", refused}}, false},
		"lost delete":      {[]operation{{remove, "", "", succeeded}, read("a")}, false},
		"late delete":      {[]operation{{remove, "", "", unknown}, read("a"), read("")}, true},
		"applied twice":    {[]operation{{put, "", "b", unknown}, read("b"), {put, "", "c", succeeded}, read("b")}, false},
		"match":            {[]operation{{compareAndSet, "a", "b", succeeded}, read("b")}, true},
		"refused match":    {[]operation{{compareAndSet, "a", "b", refused}}, false},
		"mismatch":         {[]operation{{compareAndSet, "", "b", refused}, read("a")}, true},
		"ignored mismatch": {[]operation{{compareAndSet, "", "b", succeeded}}, false},
		"unknown mismatch": {[]operation{{compareAndSet, "", "b", unknown}, read("b")}, false},
		"refused dispute":  {[]operation{{put, "", either, refused}, read("a")}, true},
		"applied dispute":  {[]operation{{put, "", either, succeeded}, read(either)}, true},
		"late dispute":     {[]operation{{put, "", either, refused}, read(either)}, false},
		"lost dispute":     {[]operation{{put, "", either, succeeded}, read("a")}, false},
	} {
		var history []porcupine.Operation
		for i, op := range append([]operation{{put, "", "a", succeeded}}, test.afterPutOfA...) {
			history = append(history, op.during(0, int64(2*i), int64(2*i+1)))
		}
		if got := porcupine.CheckOperations(keyModel, history); got != test.want {
			t.Errorf("%s: linearizable: %t", name, got)
		}
	}
}
