package objectlog

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

const nodeLogIDBytes = 8

var (
	errMalformed = fmt.Errorf("%w: the payload is malformed", ErrDamaged)
	errBarrier   = fmt.Errorf("%w: a recovery has begun, and is not complete", ErrDamaged)
)

// flush is the payload of an object in flushFormat, and of a spill.
type flush struct {
	// nodeLog is the id of the node log in which the region's log continues, or 0.
	nodeLog uint64
	batches [][]byte
}

func (f flush) encode() []byte {
	data := binary.BigEndian.AppendUint64(nil, f.nodeLog)
	for _, batch := range f.batches {
		data = protowire.AppendBytes(data, batch)
	}
	return data
}

// barrier is the payload of a flush that no replay passes.
const barrier = "\x00"

func decodeFlush(data []byte) (flush, error) {
	if string(data) == barrier {
		return flush{}, errBarrier
	}
	if len(data) < nodeLogIDBytes {
		return flush{}, errMalformed
	}
	f := flush{nodeLog: binary.BigEndian.Uint64(data)}
	for rest := data[nodeLogIDBytes:]; len(rest) > 0; {
		batch, n := protowire.ConsumeBytes(rest)
		if n < 0 {
			return flush{}, errMalformed
		}
		f.batches = append(f.batches, slices.Clip(batch))
		rest = rest[n:]
	}
	return f, nil
}

// recordKey identifies a link.
type recordKey struct {
	// region is the prefix of the region's log, after the root.
	region   string
	position uint64
}

// record is one batch in a segment.
type record struct {
	recordKey
	// index counts the earlier records of the link.
	index uint64
	batch []byte
}

func (r record) appendTo(segment []byte) []byte {
	segment = protowire.AppendString(segment, r.region)
	segment = protowire.AppendVarint(segment, r.position)
	segment = protowire.AppendVarint(segment, r.index)
	return protowire.AppendBytes(segment, r.batch)
}

func decodeSegment(data []byte) ([]record, error) {
	var records []record
	malformed := false
	skip := func(n int) {
		malformed = malformed || n < 0
		data = data[max(n, 0):]
	}
	for len(data) > 0 {
		var r record
		var n int
		r.region, n = protowire.ConsumeString(data)
		skip(n)
		r.position, n = protowire.ConsumeVarint(data)
		skip(n)
		r.index, n = protowire.ConsumeVarint(data)
		skip(n)
		r.batch, n = protowire.ConsumeBytes(data)
		skip(n)
		if malformed {
			return nil, errMalformed
		}
		r.batch = slices.Clip(r.batch)
		records = append(records, r)
	}
	return records, nil
}
