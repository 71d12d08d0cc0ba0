package respond

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// entriesFieldNumber is the protobuf field number that most list responses use for their entries.
const entriesFieldNumber = 2

// ContextCheckPeriod is the number of scanned items between checks for cancellation.
const ContextCheckPeriod = 64

// MaxCheapItems is the number of items that a call may read before it counts as expensive. See
// admit.CPULimiter.
const MaxCheapItems = 256

// Page accumulates the entries of a list response. It encodes each entry immediately, because
// encoded entries use much less memory than messages. The caller must call Close or Paginate.
type Page struct {
	budget      *MemoryBudget
	ctx         context.Context
	FieldNumber protowire.Number
	// limit is the maximum number of entries on the page. 0 disables pagination.
	limit int
	// MaxScanned limits the items that Paginate examines for one page. 0 means no limit.
	MaxScanned int
	// TooLargeHint is the hint appended to the error message if the response is too large.
	TooLargeHint string
	// Count is the number of entries added. candidates counts the calls to CheckContext.
	Count, candidates int
	encoded           []byte
	// fullBuffers holds the filled buffers that precede p.encoded, and fullBufferBytes is their
	// total size. Only unpaginated responses use several buffers, because growing a single buffer
	// to an unknown size would copy it repeatedly.
	fullBuffers     [][]byte
	fullBufferBytes int
	scratch         []byte
	holdsLargeSlot  bool
	// nextMemoryCheck is the size in bytes at which a large response checks again for memory
	// pressure.
	nextMemoryCheck int
	// releaseScan releases the request's slot in the scan limiter. It may be nil.
	releaseScan func()
	// reserved is the number of bytes acquired from MemoryBudget.Memory.
	reserved int64
}

const (
	// entryOverhead is the largest size in bytes of an entry's tag and length.
	entryOverhead = 16
	// minBufferBytes is the minimum size of the first buffer. maxBufferBytes caps the buffer growth
	// of an unpaginated response.
	minBufferBytes, maxBufferBytes = 1 << 10, 1 << 20
	// minEntriesForSizeEstimate is the number of entries needed before their average size is used
	// to estimate the page size.
	minEntriesForSizeEstimate = 16
)

// NewPage starts a response with up to limit entries. 0 means all entries.
func (b *MemoryBudget) NewPage(ctx context.Context, limit uint32) *Page {
	return &Page{budget: b, ctx: ctx, FieldNumber: entriesFieldNumber, limit: int(limit), TooLargeHint: defaultTooLargeHint}
}

// WithScanRelease registers the function that releases the request's slot in the scan limiter, and
// returns p. The page gives that slot up before waiting for MemoryBudget.LargeSlot, so that smaller
// list requests can proceed.
func (p *Page) WithScanRelease(release func()) *Page {
	p.releaseScan = release
	return p
}

// defaultTooLargeHint is the default of Page.TooLargeHint.
const defaultTooLargeHint = "read it in pages: set limit, and ask for the next page with page_token while there is a next_page_token"

// Size returns the size of the entries so far, in bytes.
func (p *Page) Size() int { return p.fullBufferBytes + len(p.encoded) }

// CheckContext returns an error if the request was cancelled. Call it for every scanned item. It
// consults the context only every ContextCheckPeriod calls. A long list also yields the processor.
func (p *Page) CheckContext() error {
	switch p.candidates++; {
	case p.candidates%ContextCheckPeriod != 0:
		return nil
	case p.candidates > MaxCheapItems:
		return admit.Yield(p.ctx)
	}
	return context.Cause(p.ctx)
}

// Add encodes m and appends it to the page.
func (p *Page) Add(m proto.Message) error {
	return p.AddFunc(func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, m) })
}

// AddFunc is like Add, but calls appendTo to encode the entry.
func (p *Page) AddFunc(appendTo func([]byte) ([]byte, error)) error {
	var err error
	if p.scratch, err = appendTo(p.scratch[:0]); err != nil {
		return err
	}
	if err := p.Reserve(p.Size() + len(p.scratch)); err != nil {
		return err
	}
	p.Count++
	if need := len(p.scratch) + entryOverhead; cap(p.encoded)-len(p.encoded) < need {
		p.grow(need)
	}
	p.encoded = protowire.AppendTag(p.encoded, p.FieldNumber, protowire.BytesType)
	p.encoded = protowire.AppendBytes(p.encoded, p.scratch)
	return nil
}

// grow makes room for at least n more bytes, plus headroom for later entries.
func (p *Page) grow(n int) {
	// Double the capacity. With append's 25% growth, allocations would total five times the
	// response size.
	extra := max(len(p.encoded), minBufferBytes)
	if p.limit == 0 {
		if len(p.encoded) > 0 {
			p.fullBuffers = append(p.fullBuffers, p.encoded)
			p.fullBufferBytes += len(p.encoded)
		}
		p.encoded = make([]byte, 0, max(min(2*extra, maxBufferBytes), n))
		return
	}
	if p.Count >= minEntriesForSizeEstimate {
		// Estimate the rest of the page from the average entry size. Allow one entry beyond
		// PageBytes, plus a margin of 1/16.
		entry := len(p.encoded)/p.Count + entryOverhead
		rest := min(entry*(p.limit-p.Count), max(p.budget.PageBytes-len(p.encoded), 0)+entry)
		extra = rest + rest/16
	}
	p.encoded = slices.Grow(p.encoded, max(extra, n))
}

// Reserve blocks until the budget allows the response to grow to size bytes. A large response waits
// for MemoryBudget.LargeSlot. It returns ErrTooLarge if size exceeds the response limit.
func (p *Page) Reserve(size int) error {
	if p.limit == 0 && size > p.budget.MaxBytes {
		return metasrv.ErrTooLarge.With("the response has more than the %d bytes that it can have; %s", p.budget.MaxBytes, p.TooLargeHint)
	}
	if size < p.budget.LargeBytes && !p.holdsLargeSlot {
		return p.reserveMemory(size)
	}
	if size >= p.nextMemoryCheck {
		p.nextMemoryCheck = size + maxBufferBytes
		if p.budget.nearMemoryLimit() {
			// Return ErrTooLarge rather than ErrOverloaded, so that clients don't retry. The memory
			// pressure may persist.
			return metasrv.ErrTooLarge.With("this member is short of memory, and builds no response above %d bytes now; %s", p.budget.LargeBytes, p.TooLargeHint)
		}
	}
	if p.holdsLargeSlot {
		return nil
	}
	p.shrinkReservation(0)
	if p.releaseScan != nil {
		p.releaseScan()
	}
	admit.ReleaseCPU(p.ctx)
	err := p.budget.acquireLargeResponseSlot(p.ctx)
	p.holdsLargeSlot = err == nil
	return err
}

// Close releases the page's budget, unless AttachTo has transferred it to a response.
func (p *Page) Close() {
	p.shrinkReservation(0)
	if p.holdsLargeSlot {
		p.budget.LargeSlot.Release(1)
		p.holdsLargeSlot = false
	}
}

// AttachTo moves the encoded entries into resp as unknown fields, which protobuf marshals verbatim.
// Their budget stays reserved until resp is sent.
func (p *Page) AttachTo(resp proto.Message) {
	if len(p.fullBuffers) > 0 {
		p.encoded = slices.Concat(append(p.fullBuffers, p.encoded)...)
		p.fullBuffers, p.fullBufferBytes = nil, 0
	}
	resp.ProtoReflect().SetUnknown(p.encoded)
	switch {
	case p.holdsLargeSlot:
		p.budget.holdSlotUntilSent(p.ctx, p.encoded)
		p.holdsLargeSlot = false
	case len(p.encoded) <= ZeroCopyThresholdBytes: // small enough to be copied, so it needs no tracking
		p.shrinkReservation(0)
	case p.reserved > 0:
		p.shrinkReservation(int64(len(p.encoded)))
		extra, memory := p.reserved, p.budget.Memory // don't capture p, which references the response
		p.budget.releaseWhenSent(p.ctx, p.encoded, p.budget.ReadTimeout, func() { memory.Release(extra) })
		p.reserved = 0
	}
}

// AttachEncoded is like AttachTo, but attaches fields that the caller has encoded. The caller must
// have called Reserve for their size.
func (p *Page) AttachEncoded(resp proto.Message, fields []byte) {
	p.encoded = fields
	p.AttachTo(resp)
}
