package diagnosis

import (
	"bytes"
	"slices"
	"sync"
)

// DefaultLogBytes is the default capacity of the in-memory log buffer.
const DefaultLogBytes = 1 << 20

// LogBuffer is an io.Writer that keeps the most recent log lines in memory. Its buffers grow on
// demand, up to a fixed limit.
type LogBuffer struct {
	mu sync.Mutex
	// bufferSize is the capacity of each of the two buffers. When the newer buffer is full, the
	// older one is discarded.
	bufferSize      int
	earlier, recent []byte
}

// NewLogBuffer returns a LogBuffer that uses at most maxBytes. When it is full, it discards the
// older half of its lines.
func NewLogBuffer(maxBytes int) *LogBuffer { return &LogBuffer{bufferSize: maxBytes / 2} }

// Write stores one line, truncated to half of the capacity. It always succeeds.
func (l *LogBuffer) Write(line []byte) (int, error) {
	kept := line
	if len(kept) > l.bufferSize {
		kept = append(slices.Clone(kept[:l.bufferSize-1]), '\n')
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent)+len(kept) > l.bufferSize {
		l.earlier, l.recent = l.recent, l.earlier[:0]
	}
	if need := len(l.recent) + len(kept); need > cap(l.recent) {
		grown := make([]byte, len(l.recent), min(max(2*cap(l.recent), need, 4<<10), l.bufferSize))
		copy(grown, l.recent)
		l.recent = grown
	}
	l.recent = append(l.recent, kept...)
	return len(line), nil
}

// Lines returns the buffered lines, oldest first.
func (l *LogBuffer) Lines() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Join([][]byte{l.earlier, l.recent}, nil)
}
