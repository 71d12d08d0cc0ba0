package diagnosis

import (
	"bytes"
	"slices"
	"sync"
)

// DefaultLogBytes is the memory that a Log of a member may use.
const DefaultLogBytes = 1 << 20

// Log remembers the last lines that were written to it. A logger writes to it in addition to its
// usual output. Each line costs a copy in memory. A process that logs little uses little memory.
type Log struct {
	mu sync.Mutex
	// half is the size of each buffer. When recent is full, it replaces earlier.
	half            int
	earlier, recent []byte
}

// NewLog returns a Log that uses at most the given number of bytes. It remembers at least half of
// that.
func NewLog(maxBytes int) *Log { return &Log{half: maxBytes / 2} }

// Write stores one line, truncated to half of the Log's memory. It always succeeds.
func (l *Log) Write(line []byte) (int, error) {
	kept := line
	if len(kept) > l.half {
		kept = append(slices.Clone(kept[:l.half-1]), '\n')
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent)+len(kept) > l.half {
		l.earlier, l.recent = l.recent, l.earlier[:0]
	}
	if need := len(l.recent) + len(kept); need > cap(l.recent) {
		grown := make([]byte, len(l.recent), min(max(2*cap(l.recent), need, 4<<10), l.half))
		copy(grown, l.recent)
		l.recent = grown
	}
	l.recent = append(l.recent, kept...)
	return len(line), nil
}

// Lines returns the remembered lines, the oldest first.
func (l *Log) Lines() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Join([][]byte{l.earlier, l.recent}, nil)
}
