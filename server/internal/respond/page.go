package respond

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
)

// entriesField is the number of the field with the entries, in the responses of most lists.
const entriesField = 2

// ContextCheckPeriod is the number of candidates between two checks of the caller's context.
const ContextCheckPeriod = 64

// Page has the encoded entries of a list. Each entry is encoded as soon as it is found, because
// the encoding takes much less memory than the message. The caller must call Close or Paginate.
type Page struct {
	budget *Budget
	ctx    context.Context
	Field  protowire.Number
	// limit is the largest number of entries on a page. 0 means that the response has the whole
	// list.
	limit int
	// MaxScanned limits the items that Paginate examines for one page. 0 means no limit.
	MaxScanned int
	// Advice tells the caller what to do if the response would be too large.
	Advice string
	// Count is the number of entries. candidates is the number of calls of CheckContext.
	Count, candidates int
	encoded           []byte
	// filled has the full buffers, with the entries before those in encoded. Only a whole list has
	// them: nobody knows its size in advance, and a single buffer would be copied each time it is
	// full. filledBytes is the size of these buffers in bytes.
	filled      [][]byte
	filledBytes int
	scratch     []byte
	hasSlot     bool
	// nextMemoryCheck is the size in bytes at which a large response checks again for memory
	// pressure.
	nextMemoryCheck int
	// releaseScan ends the scan that the list belongs to. It may be nil.
	releaseScan func()
	// reserved is the number of bytes that the page holds of Budget.Memory.
	reserved int64
}

const (
	// entryOverhead is the largest size in bytes of an entry's tag and length.
	entryOverhead = 16
	// minBufferBytes is the smallest first buffer, in bytes. maxBufferBytes is the largest buffer
	// of a whole list.
	minBufferBytes, maxBufferBytes = 1 << 10, 1 << 20
	// sampleEntries is the number of entries from which the average size predicts the rest of a
	// page.
	sampleEntries = 16
)

// NewPage starts a response with up to limit entries. 0 means all entries.
func (b *Budget) NewPage(ctx context.Context, limit uint32) *Page {
	return &Page{budget: b, ctx: ctx, Field: entriesField, limit: int(limit), Advice: defaultAdvice}
}

// InScan sets the function that releases the slot of a scan, and returns p. The page calls the
// function before it waits for Budget.LargeSlot, so that smaller lists go on meanwhile.
func (p *Page) InScan(release func()) *Page {
	p.releaseScan = release
	return p
}

// defaultAdvice is the default of Page.Advice.
const defaultAdvice = "read it in pages: set limit, and ask for the next page with page_token while there is a next_page_token"

// Size returns the size of the entries so far, in bytes.
func (p *Page) Size() int { return p.filledBytes + len(p.encoded) }

// CheckContext returns an error if the caller has stopped waiting. A list must call it for each
// candidate for an entry.
func (p *Page) CheckContext() error {
	if p.candidates++; p.candidates%ContextCheckPeriod == 0 && p.ctx.Err() != nil {
		return context.Cause(p.ctx)
	}
	return nil
}

// Add adds an entry.
func (p *Page) Add(m proto.Message) error {
	return p.AddFunc(func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, m) })
}

// AddFunc adds an entry that appendTo encodes.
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
	p.encoded = protowire.AppendTag(p.encoded, p.Field, protowire.BytesType)
	p.encoded = protowire.AppendBytes(p.encoded, p.scratch)
	return nil
}

// grow allocates buffer space for need bytes, and for further entries.
func (p *Page) grow(need int) {
	// append would grow by a quarter only, and allocate five times the response in total.
	extra := max(len(p.encoded), minBufferBytes)
	if p.limit == 0 {
		if len(p.encoded) > 0 {
			p.filled = append(p.filled, p.encoded)
			p.filledBytes += len(p.encoded)
		}
		p.encoded = make([]byte, 0, max(min(2*extra, maxBufferBytes), need))
		return
	}
	if p.Count >= sampleEntries {
		// The other entries of a page have about the same size. The last one may exceed the size of
		// a page, and a sixteenth is added for larger entries.
		entry := len(p.encoded)/p.Count + entryOverhead
		rest := min(entry*(p.limit-p.Count), max(p.budget.PageBytes-len(p.encoded), 0)+entry)
		extra = rest + rest/16
	}
	p.encoded = slices.Grow(p.encoded, max(extra, need))
}

// Reserve returns an error if size exceeds the limit of a response. It waits until there is memory
// for the response. For a large response it waits for Budget.LargeSlot.
func (p *Page) Reserve(size int) error {
	if p.limit == 0 && size > p.budget.MaxBytes {
		return metasrv.ErrTooLarge.With("the response has more than the %d bytes that it can have; %s", p.budget.MaxBytes, p.Advice)
	}
	if size < p.budget.LargeBytes && !p.hasSlot {
		return p.reserveMemory(size)
	}
	if size >= p.nextMemoryCheck {
		p.nextMemoryCheck = size + maxBufferBytes
		if p.budget.memoryShort() {
			// Not ErrOverloaded: memory may stay short, and clients would repeat the same request.
			return metasrv.ErrTooLarge.With("this member is short of memory, and builds no response above %d bytes now; %s", p.budget.LargeBytes, p.Advice)
		}
	}
	if p.hasSlot {
		return nil
	}
	p.shrinkReservation(0)
	if p.releaseScan != nil {
		p.releaseScan()
	}
	err := p.budget.acquireSlot(p.ctx)
	p.hasSlot = err == nil
	return err
}

// Close releases the slot and the memory, unless a response has taken them over.
func (p *Page) Close() {
	p.shrinkReservation(0)
	if p.hasSlot {
		p.budget.LargeSlot.Release(1)
		p.hasSlot = false
	}
}

// Attach puts the entries into the response of the list. They are stored as unknown fields, which
// protobuf sends unchanged.
func (p *Page) Attach(resp proto.Message) {
	if len(p.filled) > 0 {
		p.encoded = slices.Concat(append(p.filled, p.encoded)...)
		p.filled, p.filledBytes = nil, 0
	}
	resp.ProtoReflect().SetUnknown(p.encoded)
	switch {
	case p.hasSlot:
		p.budget.holdSlot(p.ctx, p.encoded)
		p.hasSlot = false
	case len(p.encoded) <= MaxCopiedBytes: // takes no buffer of its own
		p.shrinkReservation(0)
	case p.reserved > 0:
		p.shrinkReservation(int64(len(p.encoded)))
		extra, memory := p.reserved, p.budget.Memory // track must not refer to the response, as p does
		p.budget.track(p.ctx, p.encoded, p.budget.ReadTimeout, func() { memory.Release(extra) })
		p.reserved = 0
	}
}

// AttachEncoded is like Attach for fields that the caller has reserved and encoded itself.
func (p *Page) AttachEncoded(resp proto.Message, fields []byte) {
	p.encoded = fields
	p.Attach(resp)
}
