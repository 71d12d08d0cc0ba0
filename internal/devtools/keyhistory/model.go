package keyhistory

import (
	"fmt"
	"math"

	"github.com/anishathalye/porcupine"

	"github.com/metasrv/metasrv/internal/devtools/disputed"
)

// Kind is the kind of an operation.
type Kind string

// The kinds of operations.
const (
	Get           Kind = "get"
	Put           Kind = "put"
	Delete        Kind = "delete"
	CompareAndSet Kind = "compare-and-set"
)

// Outcome is what a client knows about the effect of its operation.
type Outcome string

// The outcomes. A refused operation has no effect.
const (
	Succeeded Outcome = "succeeded"
	Refused   Outcome = "refused"
	Unknown   Outcome = "unknown"
)

// Operation is a request for one key, with its result. An empty value means that the key is absent.
type Operation struct {
	Kind Kind
	// Value is what was read or written. Old is what a compare-and-set expects.
	Old, Value string
	Outcome    Outcome
}

// during returns op as a part of a history. With an unknown outcome, it may take effect at any
// later time.
func (op Operation) during(client int, began, ended int64) porcupine.Operation {
	if op.Outcome == Unknown {
		ended = math.MaxInt64
	}
	return porcupine.Operation{ClientId: client, Input: op, Call: began, Return: ended}
}

// keyModel is the sequential specification of one key. A write of a disputed value may be applied
// or refused, but only as its client has seen it.
var keyModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		switch op := input.(Operation); {
		case op.Kind == Get:
			return op.Outcome == Succeeded && op.Value == state, state
		case op.Outcome == Refused && disputed.IsDisputed(op.Value):
			return true, state
		case op.Kind == CompareAndSet && op.Old != state:
			return op.Outcome != Succeeded, state
		default:
			return op.Outcome != Refused, op.Value
		}
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}
