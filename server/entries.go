package server

import (
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/heap"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// answers limits the memory for responses with many entries.
type answers struct {
	// most is the size limit in bytes of a response without pages.
	most int
	// page is the size in bytes at which a page ends. By default, many gRPC libraries accept
	// messages of up to 4 MB.
	page int
	// large is the size in bytes from which a response needs the turn. A member prepares and sends
	// one large response at a time.
	large int
	turn  chan struct{}
	// short reports whether the process is short of memory. Large responses are refused then.
	short func() bool
	// waiting counts the responses that wait for the turn. mostWaiting is their limit.
	waiting     atomic.Int32
	mostWaiting int32
	// memory has the room for responses below large. waitingForRoom counts the responses that wait
	// for more room.
	memory         *semaphore.Weighted
	waitingForRoom atomic.Int32
	late           late
	// taking is how long a response keeps its room while its client doesn't read it.
	taking time.Duration
	// made has the function that releases the turn or the room. Its key is a weak pointer to the
	// first byte of the response.
	made sync.Map
	// callers reports connections that end while a response is being sent.
	callers admit.ConnTracker
}

const (
	// mostAnswer is the size limit in bytes of a response. leastLimit is the limit in a member with
	// little memory. The largest range of keys fits into it, unless its pairs are very small.
	mostAnswer, leastLimit = 128 << 20, maxRangeBytes + maxRangeBytes/8
	// largeAnswer is the default of answers.large.
	largeAnswer = 8 << 20
)

// newAnswers returns the limits for responses that fit the memory of this process.
func newAnswers() *answers { return answersWithin(debug.SetMemoryLimit(-1)) }

// answersWithin returns the limits for responses in a process with this memory limit, in bytes.
func answersWithin(limit int64) *answers {
	return &answers{
		most: int(max(within(limit, mostAnswer), leastLimit)), page: 2 << 20,
		short: heap.Short, large: largeAnswer, turn: make(chan struct{}, 1), mostWaiting: int32(within(limit, waitingBytes) / largeAnswer),
		memory: semaphore.NewWeighted(within(limit, answerRoom)), late: late{most: int(within(limit, lateBytes))}, taking: takingTime,
	}
}

// entriesField is the number of the field with the entries, in the responses of most lists.
const entriesField = 2

// ctxPeriod is the number of candidates between two checks of the caller's context.
const ctxPeriod = 64

// entries has the encoded entries of a list. Each entry is encoded as soon as it is found, because
// the encoding takes much less memory than the message. The caller must call close in any case.
type entries struct {
	*answers
	ctx   context.Context
	field protowire.Number
	// limit is the largest number of entries on a page. 0 means that the response has the whole
	// list.
	limit int
	// advice tells the caller what to do if the response would be too large.
	advice string
	// count is the number of entries. candidates is the number of calls of checkCaller.
	count, candidates int
	encoded           []byte
	// earlier has the full buffers, with the entries before those in encoded. Only a whole list has
	// them: nobody knows its size in advance, and a single buffer would be copied each time it is
	// full. earlierSize is the size of these buffers in bytes.
	earlier     [][]byte
	earlierSize int
	scratch     []byte
	hasTurn     bool
	// checked is the size in bytes at which a large response looks at the memory again.
	checked int
	// leave ends the survey that the list belongs to. It may be nil.
	leave func()
	// taken is the room in bytes that the response has.
	taken int64
}

const (
	// entryOverhead is the largest size in bytes of an entry's tag and length.
	entryOverhead = 16
	// leastRoom is the smallest first buffer, in bytes. mostRoom is the largest buffer of a whole
	// list.
	leastRoom, mostRoom = 1 << 10, 1 << 20
	// typical is the number of entries from which the average size predicts the rest of a page.
	typical = 16
)

// list starts a response with up to limit entries. 0 means all entries.
func (a *answers) list(ctx context.Context, limit uint32) *entries {
	return &entries{answers: a, ctx: ctx, field: entriesField, limit: int(limit), advice: readPages}
}

// leaving sets the function that gives up the place of a survey, and returns e. The list calls the
// function before it waits for the turn, so that smaller lists go on meanwhile.
func (e *entries) leaving(leave func()) *entries {
	e.leave = leave
	return e
}

// readPages is the default advice.
const readPages = "read it in pages: set limit, and ask for the next page with page_token while there is a next_page_token"

// size returns the size of the entries so far, in bytes.
func (e *entries) size() int { return e.earlierSize + len(e.encoded) }

// full reports whether the page is full.
func (e *entries) full() bool {
	return e.limit > 0 && (e.count >= e.limit || len(e.encoded) >= e.page)
}

// checkCaller returns an error if the caller has stopped waiting. A list must call it for each
// candidate for an entry.
func (e *entries) checkCaller() error {
	if e.candidates++; e.candidates%ctxPeriod == 0 && e.ctx.Err() != nil {
		return context.Cause(e.ctx)
	}
	return nil
}

// add adds an entry.
func (e *entries) add(m proto.Message) error {
	return e.addBy(func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, m) })
}

// addBy adds an entry that appendTo encodes.
func (e *entries) addBy(appendTo func([]byte) ([]byte, error)) error {
	var err error
	if e.scratch, err = appendTo(e.scratch[:0]); err != nil {
		return err
	}
	if err := e.reserve(e.size() + len(e.scratch)); err != nil {
		return err
	}
	e.count++
	if need := len(e.scratch) + entryOverhead; cap(e.encoded)-len(e.encoded) < need {
		e.grow(need)
	}
	e.encoded = protowire.AppendTag(e.encoded, e.field, protowire.BytesType)
	e.encoded = protowire.AppendBytes(e.encoded, e.scratch)
	return nil
}

// grow makes room for this number of bytes, and for entries after them.
func (e *entries) grow(need int) {
	// append would grow by a quarter only, and allocate five times the response in total.
	room := max(len(e.encoded), leastRoom)
	if e.limit == 0 {
		if len(e.encoded) > 0 {
			e.earlier = append(e.earlier, e.encoded)
			e.earlierSize += len(e.encoded)
		}
		e.encoded = make([]byte, 0, max(min(2*room, mostRoom), need))
		return
	}
	if e.count >= typical {
		// The other entries of a page have about the same size. The last one may exceed the size of
		// a page, and a sixteenth is added for larger entries.
		entry := len(e.encoded)/e.count + entryOverhead
		rest := min(entry*(e.limit-e.count), max(e.page-len(e.encoded), 0)+entry)
		room = rest + rest/16
	}
	e.encoded = slices.Grow(e.encoded, max(room, need))
}

// reserve returns an error if size exceeds the limit of a response. It waits until there is room
// for the response. For a large response it waits for the turn.
func (e *entries) reserve(size int) error {
	if e.limit == 0 && size > e.most {
		return metasrv.ErrTooLarge.With("the answer has more than the %d bytes that it can have; %s", e.most, e.advice)
	}
	if size < e.large && !e.hasTurn {
		return e.takeRoom(size)
	}
	if size >= e.checked {
		e.checked = size + mostRoom
		if e.short() {
			// Not ErrOverloaded: memory may stay short, and clients would repeat the same request.
			return metasrv.ErrTooLarge.With("this member is short of memory, and makes no answer above %d bytes now; %s", e.large, e.advice)
		}
	}
	if e.hasTurn {
		return nil
	}
	e.leaveRoom(0)
	if e.leave != nil {
		e.leave()
	}
	err := e.await(e.ctx)
	e.hasTurn = err == nil
	return err
}

// close releases the turn and the room, unless a response has taken them over.
func (e *entries) close() {
	e.leaveRoom(0)
	if e.hasTurn {
		<-e.turn
		e.hasTurn = false
	}
}

// answer puts the entries into the response of the list. They are stored as unknown fields, which
// protobuf sends unchanged.
func (e *entries) answer(resp proto.Message) {
	if len(e.earlier) > 0 {
		e.encoded = slices.Concat(append(e.earlier, e.encoded)...)
		e.earlier, e.earlierSize = nil, 0
	}
	resp.ProtoReflect().SetUnknown(e.encoded)
	switch {
	case e.hasTurn:
		e.hold(e.ctx, e.encoded)
		e.hasTurn = false
	case len(e.encoded) <= copied: // takes no buffer of its own
		e.leaveRoom(0)
	case e.taken > 0:
		e.leaveRoom(int64(len(e.encoded)))
		room, memory := e.taken, e.memory // track must not refer to the response, as e does
		e.track(e.ctx, e.encoded, e.taking, func() { memory.Release(room) })
		e.taken = 0
	}
}
