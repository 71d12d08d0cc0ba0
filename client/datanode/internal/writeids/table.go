// Package writeids remembers the outcomes of recent writes, so that a retry is not applied again.
package writeids

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// Lifetime is how long an outcome is kept, on the clock of the log.
const Lifetime = time.Minute

// Kind classifies an Outcome.
type Kind byte

// Unknown is for a write whose outcome was lost in a crash.
const (
	Applied Kind = iota
	Refused
	Unknown
)

// unknownRefusal marks Unknown in snapshots. Real refusals are UTF-8.
var unknownRefusal = []byte{0xff}

// Outcome is the result of a write, or the message of its refusal. Data must not be modified.
type Outcome struct {
	Kind Kind
	Data []byte
}

// History is an immutable list of writes, oldest first. A busy node has a million, so they are
// packed into bytes, which the garbage collector doesn't scan.
type History struct {
	packed []byte
	// shift is added to each packed time. lastMs is the time of the last write.
	shift, lastMs int64
}

type write struct {
	id     []byte
	timeMs int64
	Outcome
}

// at decodes the write at an offset, and returns the next offset.
func (h History) at(offset int) (w write, next int) {
	w.Kind = Kind(h.packed[offset])
	ms, n := binary.Varint(h.packed[offset+1:])
	w.timeMs, next = ms+h.shift, offset+1+n
	w.id, n = protowire.ConsumeBytes(h.packed[next:])
	next += n
	w.Data, n = protowire.ConsumeBytes(h.packed[next:])
	return w, next + n
}

func (h History) all(yield func(write) bool) {
	for offset := 0; offset < len(h.packed); {
		var w write
		if w, offset = h.at(offset); !yield(w) {
			return
		}
	}
}

// Bytes returns the size of the writes in memory, without an index.
func (h History) Bytes() int { return len(h.packed) }

// WriteInto makes the writes part of the encoding of header, without a message for each.
func (h History) WriteInto(header *datanodepb.SnapshotHeader) {
	field := header.ProtoReflect().Descriptor().Fields().ByName("writes").Number()
	encoded, applied := make([]byte, 0, len(h.packed)*5/4), &datanodepb.AppliedWrite{}
	var one []byte
	for w := range h.all {
		applied.WriteId, applied.TimeMs, applied.Result, applied.Refusal = w.id, w.timeMs, nil, nil
		switch w.Kind {
		case Applied:
			applied.Result = w.Data
		case Refused:
			applied.Refusal = w.Data
		case Unknown:
			applied.Refusal = unknownRefusal
		}
		one, _ = proto.MarshalOptions{}.MarshalAppend(one[:0], applied) // bytes and numbers can't fail
		encoded = protowire.AppendBytes(protowire.AppendTag(encoded, field, protowire.BytesType), one)
	}
	header.ProtoReflect().SetUnknown(encoded)
}

// Table is a History that can be searched and extended. Only Contains may run beside a change.
type Table struct {
	// mu is held for a change, and for Contains.
	mu sync.Mutex
	History
	// offsets has the writes by the hashes of their ids. They count the expired bytes too.
	offsets map[uint64]int
	expired int
	seed    maphash.Seed
}

// New returns a Table with the writes of a snapshot.
func New(list []*datanodepb.AppliedWrite) *Table {
	t := &Table{offsets: make(map[uint64]int, len(list)), seed: maphash.MakeSeed()}
	for _, w := range list {
		outcome := Outcome{Applied, w.GetResult()}
		if bytes.Equal(w.GetRefusal(), unknownRefusal) {
			outcome = Outcome{Kind: Unknown}
		} else if w.Refusal != nil {
			outcome = Outcome{Refused, w.GetRefusal()}
		}
		t.push(write{w.GetWriteId(), w.GetTimeMs(), outcome})
	}
	return t
}

// Merge returns a Table with the writes of one or more regions. Each has its own clock, so their
// last writes count as simultaneous, on the clock of the first.
func Merge(histories ...History) *Table {
	t, offsets := New(nil), make([]int, len(histories))
	t.packed = make([]byte, 0, len(histories[0].packed))
	for {
		oldest, from, next := write{timeMs: math.MaxInt64}, -1, 0
		for i, h := range histories {
			if offsets[i] == len(h.packed) {
				continue
			}
			w, end := h.at(offsets[i])
			if w.timeMs += histories[0].lastMs - h.lastMs; w.timeMs < oldest.timeMs {
				oldest, from, next = w, i, end
			}
		}
		if from < 0 {
			return t
		}
		if oldest.Kind == Unknown { // both halves of a split have the id, but only one has the outcome
			if known, ok := t.Get(oldest.id); ok {
				oldest.Outcome = known
			}
		}
		t.push(oldest)
		offsets[from] = next
	}
}

// Get returns the outcome of a write.
func (t *Table) Get(id []byte) (Outcome, bool) {
	offset, ok := t.offsets[maphash.Bytes(t.seed, id)]
	if !ok {
		return Outcome{}, false
	}
	w, _ := t.at(offset - t.expired)
	return w.Outcome, bytes.Equal(w.id, id)
}

// Contains reports whether the Table has a write.
func (t *Table) Contains(id []byte) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, found := t.Get(id)
	return found
}

// Add calls Expire, and adds a write.
func (t *Table) Add(id []byte, timeMs int64, outcome Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(timeMs)
	t.push(write{id, timeMs, outcome})
}

// Expire forgets the writes that are more than Lifetime away from a time. So a clock that was far
// ahead doesn't keep all later writes either.
func (t *Table) Expire(timeMs int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(timeMs)
}

func (t *Table) expire(timeMs int64) {
	for len(t.packed) > 0 {
		w, next := t.at(0)
		if max(timeMs-w.timeMs, w.timeMs-timeMs) <= Lifetime.Milliseconds() {
			return
		}
		if hash := maphash.Bytes(t.seed, w.id); t.offsets[hash] == t.expired {
			delete(t.offsets, hash)
		}
		t.packed, t.expired = t.packed[next:], t.expired+next
	}
	t.packed, t.offsets = nil, map[uint64]int{} // a map never shrinks
}

func (t *Table) push(w write) {
	t.offsets[maphash.Bytes(t.seed, w.id)], t.lastMs = t.expired+len(t.packed), w.timeMs
	t.packed = binary.AppendVarint(append(t.packed, byte(w.Kind)), w.timeMs-t.shift)
	t.packed = protowire.AppendBytes(protowire.AppendBytes(t.packed, w.id), w.Data)
}

// ChangeClock shifts all writes so that the last one is at nowMs, for the clock of a new leader.
func (t *Table) ChangeClock(nowMs int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shift += nowMs - t.lastMs
	t.lastMs = nowMs
}
