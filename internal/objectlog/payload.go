package objectlog

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

const nodeLogIDBytes = 8

var errMalformed = fmt.Errorf("%w: the payload is malformed", ErrDamaged)

// flush is the payload of an object in flushFormat, and of a tail.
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

// barrier returns a payload that decodeFlush refuses.
func barrier() []byte { return []byte{0} }

func decodeFlush(data []byte) (flush, error) {
	if len(data) < nodeLogIDBytes {
		return flush{}, errMalformed
	}
	f := flush{nodeLog: binary.BigEndian.Uint64(data)}
	for rest := data[nodeLogIDBytes:]; len(rest) > 0; {
		batch, n := protowire.ConsumeBytes(rest)
		if n < 0 {
			return flush{}, errMalformed
		}
		f.batches = append(f.batches, batch[:len(batch):len(batch)])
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
	batch []byte
}

func (r record) appendTo(segment []byte) []byte {
	segment = protowire.AppendString(segment, r.region)
	segment = protowire.AppendVarint(segment, r.position)
	return protowire.AppendBytes(segment, r.batch)
}

func decodeSegment(data []byte) ([]record, error) {
	var records []record
	for len(data) > 0 {
		region, regionBytes := protowire.ConsumeString(data)
		if regionBytes < 0 {
			return nil, errMalformed
		}
		data = data[regionBytes:]
		position, positionBytes := protowire.ConsumeVarint(data)
		if positionBytes < 0 {
			return nil, errMalformed
		}
		data = data[positionBytes:]
		batch, batchBytes := protowire.ConsumeBytes(data)
		if batchBytes < 0 {
			return nil, errMalformed
		}
		data = data[batchBytes:]
		records = append(records, record{recordKey{region, position}, batch[:len(batch):len(batch)]})
	}
	return records, nil
}
