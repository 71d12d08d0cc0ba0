package logstore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// raft-wal ends a log at the first byte of its last segment that it can't read, because a crash may
// have interrupted a write there. So one wrong bit could silently remove all later entries,
// although they were acknowledged.
//
// An interrupted write can only affect the last batch, because the next batch begins after the
// previous one is on the disk. So the log is damaged if a whole batch follows the unreadable byte,
// or if the log ends before a recorded entry. Damage to the last batch looks like an interrupted
// write until its entries are recorded.
//
// Earlier segments are complete. Their entries have checksums, see stripChecksum.

// A segment of raft-wal consists of frames, which begin at multiples of eight bytes. The head of a
// frame has a type, three zeros, and the length of the content. The last frame of a batch has the
// checksum of the batch instead of a length.
const (
	walFileHead  = 32
	walFrameHead = 8
)

// walTail is the content of the last segment. The log appends entries to it.
type walTail struct {
	// entries is the number of entries in whole batches, and end is the byte after the last of
	// these batches.
	entries uint64
	end     int
	// indexStart is the first byte of the segment's index. It is 0 if the segment is not full.
	indexStart uint64
	// torn is the number of bytes after end.
	torn int
	// hasLostBatch is set if these bytes have a whole batch.
	hasLostBatch bool
}

// readTail reads a segment.
func readTail(data []byte) walTail {
	var t, next walTail   // next is t with the current batch
	offset := walFileHead // the first batch includes the head of the file
frames:
	for offset+walFrameHead <= len(data) {
		kind, n := walFrame(data[offset:])
		switch kind {
		case segment.FrameEntry:
			next.entries++
		case segment.FrameIndex:
			next.indexStart = uint64(offset) + walFrameHead
		case segment.FrameCommit:
			if crc32.Checksum(data[t.end:offset], castagnoli) != n {
				break frames
			}
			offset += walFrameHead
			next.end = offset
			t = next
			continue
		default:
			break frames
		}
		offset += walFrameHead + (int(n)+7)&^7
	}
	rest := data[t.end:]
	rest = rest[:writtenLength(rest)]
	t.torn, t.hasLostBatch = len(rest), hasBatch(rest)
	return t
}

// writtenLength returns the length of data without the zeros at its end, rounded up to eight bytes.
func writtenLength(data []byte) int {
	n := len(data) &^ 7
	if !disk.AllZero(data[n:]) {
		return len(data)
	}
	for n > 0 && binary.LittleEndian.Uint64(data[n-8:]) == 0 {
		n -= 8
	}
	return n
}

func walFrame(b []byte) (kind uint8, n uint32) {
	if b[1]|b[2]|b[3] != 0 {
		return segment.FrameInvalid, 0
	}
	return b[0], binary.LittleEndian.Uint32(b[4:])
}

// hasBatch reports whether data has a whole batch anywhere: bytes that begin with the frame of an
// entry and end with their checksum.
func hasBatch(data []byte) bool {
	// state[i] is the state of a checksum over the first 8*i bytes that began with 0.
	state := make([]uint32, len(data)/8+1)
	for i := range state[1:] {
		state[i+1] = crcForward(state[i], data[8*i:8*i+8])
	}
	budget := maxWALSearch
	for p := len(data)/8 - 1; p > 0; p-- {
		kind, sum := walFrame(data[8*p:])
		if kind != segment.FrameCommit {
			continue
		}
		// A checksum is linear. The bytes from s to p have the checksum sum if ^sum^state[p], led
		// back over as many zeros, is ^state[s].
		want := ^sum ^ state[p]
		for s := p - 1; s >= 0 && budget > 0; s, budget = s-1, budget-1 {
			want = crcBack(want)
			if state[s] == ^want {
				if kind, _ := walFrame(data[8*s:]); kind == segment.FrameEntry {
					return true
				}
			}
		}
	}
	return false
}

// maxWALSearch limits the search in a log whose values look like ends of batches.
const maxWALSearch = 1 << 28

func crcForward(state uint32, b []byte) uint32 {
	for _, c := range b {
		state = castagnoli[byte(state)^c] ^ state>>8
	}
	return state
}

// crcBack returns the state that eight zero bytes turn into the given state.
func crcBack(state uint32) uint32 {
	for range 8 {
		i := crcLast[state>>24]
		state = (state^castagnoli[i])<<8 | uint32(i)
	}
	return state
}

// crcLast has, for each highest byte, the index of the table entry that begins with it. No two
// entries begin with the same byte.
var crcLast = func() (last [256]uint8) {
	for i, entry := range castagnoli {
		last[entry>>24] = uint8(i)
	}
	return last
}()
