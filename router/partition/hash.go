package partition

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"
)

// hash returns the hash of a row. The package comment defines it. The values must have the types of
// their columns.
func hash(row []Value) uint64 {
	var buf [128]byte
	return xxhash.Sum64(appendHashEncoding(buf[:0], row))
}

func appendHashEncoding(b []byte, row []Value) []byte {
	for _, v := range row {
		b = append(b, byte(v.kind))
		switch v.kind {
		case kindNull:
		case kindBool:
			b = append(b, byte(v.bits))
		case kindString, kindBytes:
			b = binary.BigEndian.AppendUint64(b, uint64(len(v.str)))
			b = append(b, v.str...)
		case kindFloat64:
			// Add 0 to normalize -0 to +0, so that both have the same hash.
			//purity:allow adding 0 rounds nothing
			b = binary.BigEndian.AppendUint64(b, math.Float64bits(v.float()+0))
		default:
			b = binary.BigEndian.AppendUint64(b, v.bits)
		}
	}
	return b
}
