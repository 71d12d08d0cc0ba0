package logstore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// raft-wal treats the first unreadable byte of the last segment as a torn write, and truncates the
// log there. So one flipped bit could silently discard acknowledged entries.
//
// Only the last batch can be torn, because each batch is synced before the next begins. So the log
// is damaged if a complete batch follows the unreadable byte, or if the log ends before the
// persisted last index. Damage to the last batch is only detected once that index covers the batch.
//
// Earlier segments are sealed, and protected by entry checksums (see stripChecksum).

// Header sizes of a raft-wal segment file and of its frames, in bytes. Frames are 8-byte aligned. A
// frame header holds a type, three zero bytes and the content length. In the commit frame that ends
// a batch, the batch's checksum replaces the length.
const (
	walFileHeaderBytes  = 32
	walFrameHeaderBytes = 8
)

// walTail is the result of scanning the last (active) segment of a WAL.
type walTail struct {
	// entries is the number of entries in complete batches. end is the offset after the last
	// complete batch.
	entries uint64
	end     int
	// indexStart is the offset of the segment's index, or 0 if the segment is not sealed.
	indexStart uint64
	// tornBytes is the number of bytes written after the last complete batch.
	tornBytes int
	// hasBatchAfterDamage is set if a complete batch follows unreadable bytes, which indicates
	// corruption and not a torn write.
	hasBatchAfterDamage bool
}

// scanTailSegment scans the segment in data up to its last complete batch.
func scanTailSegment(data []byte) walTail {
	var t, next walTail          // next also includes the batch being scanned
	offset := walFileHeaderBytes // the first batch's checksum covers the file header
frames:
	for offset+walFrameHeaderBytes <= len(data) {
		kind, n := parseFrameHeader(data[offset:])
		switch kind {
		case segment.FrameEntry:
			next.entries++
		case segment.FrameIndex:
			next.indexStart = uint64(offset) + walFrameHeaderBytes
		case segment.FrameCommit:
			if crc32.Checksum(data[t.end:offset], castagnoli) != n {
				break frames
			}
			offset += walFrameHeaderBytes
			next.end = offset
			t = next
			continue
		default:
			break frames
		}
		offset += walFrameHeaderBytes + (int(n)+7)&^7
	}
	rest := data[t.end:]
	rest = rest[:lengthWithoutTrailingZeros(rest)]
	t.tornBytes, t.hasBatchAfterDamage = len(rest), containsCompleteBatch(rest)
	return t
}

// lengthWithoutTrailingZeros returns the length of data without the zeros at its end, rounded up to
// eight bytes.
func lengthWithoutTrailingZeros(data []byte) int {
	n := len(data) &^ 7
	if !disk.AllZero(data[n:]) {
		return len(data)
	}
	for n > 0 && binary.LittleEndian.Uint64(data[n-8:]) == 0 {
		n -= 8
	}
	return n
}

func parseFrameHeader(b []byte) (kind uint8, n uint32) {
	if b[1]|b[2]|b[3] != 0 {
		return segment.FrameInvalid, 0
	}
	return b[0], binary.LittleEndian.Uint32(b[4:])
}

// containsCompleteBatch reports whether data contains a complete batch at any offset: a run of
// bytes from an entry frame to a commit frame with a matching checksum.
func containsCompleteBatch(data []byte) bool {
	// state[i] is the CRC register after the first 8*i bytes, starting from 0.
	state := make([]uint32, len(data)/8+1)
	for i := range state[1:] {
		state[i+1] = crcForward(state[i], data[8*i:8*i+8])
	}
	budget := maxBatchSearchSteps
	for p := len(data)/8 - 1; p > 0; p-- {
		kind, sum := parseFrameHeader(data[8*p:])
		if kind != segment.FrameCommit {
			continue
		}
		// Test each possible start s of the batch in constant time, using the linearity of the CRC.
		// The checksum of data[8*s:8*p] matches the commit frame exactly if the register "want",
		// rewound over 8*(p-s) zero bytes, equals ^state[s].
		want := ^sum ^ state[p]
		for s := p - 1; s >= 0 && budget > 0; s, budget = s-1, budget-1 {
			want = crcRewind(want)
			if state[s] == ^want {
				if kind, _ := parseFrameHeader(data[8*s:]); kind == segment.FrameEntry {
					return true
				}
			}
		}
	}
	return false
}

// maxBatchSearchSteps caps the steps of containsCompleteBatch, whose search is quadratic if many
// stored values look like commit frames.
const maxBatchSearchSteps = 1 << 28

func crcForward(state uint32, b []byte) uint32 {
	for _, c := range b {
		state = castagnoli[byte(state)^c] ^ state>>8
	}
	return state
}

// crcRewind rewinds the CRC register state over eight zero bytes.
func crcRewind(state uint32) uint32 {
	for range 8 {
		i := crcIndexByTopByte[state>>24]
		state = (state^castagnoli[i])<<8 | uint32(i)
	}
	return state
}

// crcIndexByTopByte maps the top byte of each CRC table entry, which is unique, to the entry's
// index.
var crcIndexByTopByte = func() (last [256]uint8) {
	for i, entry := range castagnoli {
		last[entry>>24] = uint8(i)
	}
	return last
}()
