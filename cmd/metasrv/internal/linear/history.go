package linear

import (
	"math"
	"sync"
)

// Op is one operation of a client, with its response.
type Op struct {
	Client int
	// Call and Return are the logical timestamps of the invocation and the response.
	Call, Return int64
	// In is the request: a KVCall, TableCall, AllocIDCall or SessionExpiry. Out is the response, or
	// nil if the outcome is unknown. An operation with an unknown outcome may take effect at any
	// later time, or never.
	In, Out any
	// Revision is the revision in the response, or 0 if it has none.
	Revision uint64
	// Stale marks a stale read. MinRevision is the lowest revision that the request allowed.
	Stale       bool
	MinRevision uint64
	// Member identifies the process that responded. It changes with each start of a member.
	Member string
}

// HasResponse reports whether the operation got a response.
func (o *Op) HasResponse() bool { return o.Out != nil }

// History collects operations. It is safe for concurrent use, and its zero value is ready to use.
type History struct {
	mu    sync.Mutex
	clock int64
	ops   []Op
}

// PendingOp is an operation that has been invoked but has not returned yet.
type PendingOp struct {
	h  *History
	op Op
}

// Begin records that a client starts an operation.
func (h *History) Begin(client int, in any) *PendingOp {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return &PendingOp{h: h, op: Op{Client: client, Call: h.clock, In: in}}
}

// End records the response. If meta is not nil, End calls it to fill in further fields of the Op.
func (p *PendingOp) End(out any, meta func(*Op)) {
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	p.h.clock++
	p.op.Return, p.op.Out = p.h.clock, out
	if meta != nil {
		meta(&p.op)
	}
	p.h.ops = append(p.h.ops, p.op)
}

// EndWithUnknownOutcome records that the client stopped waiting, and doesn't know whether its
// change was made.
func (p *PendingOp) EndWithUnknownOutcome() {
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	p.op.Return = math.MaxInt64
	p.h.ops = append(p.h.ops, p.op)
}

// Ops returns the operations in completion order. It omits operations for which neither End nor
// EndWithUnknownOutcome was called, such as failed reads and rejected writes.
func (h *History) Ops() []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Op(nil), h.ops...)
}
