package replicated

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// minShrinkBytes is the least that an early snapshot must free.
	minShrinkBytes = 4 << 20
	// A node measures one state at a time, and then pauses for measurePauseFactor times as long,
	// because the region's writes have waited.
	measurePauseFactor = 200
	measureInterval    = 5 * time.Second
)

// byteCounter is an io.Writer that only counts.
type byteCounter int64

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}

// shrinkStates saves the states that deletions have made much smaller, until ctx is done. Deletions
// are short entries, so they hardly bring the next snapshot nearer.
func (s *storage) shrinkStates(ctx context.Context) {
	for sleep.For(ctx, measureInterval) {
		for _, r := range s.intact() {
			if !r.turn.TryAcquire(1) {
				continue
			}
			took := r.backend.(*memoryBackend).shrink()
			r.turn.Release(1)
			if took > 0 && !sleep.For(ctx, measurePauseFactor*took) {
				return
			}
		}
	}
}

// shrink saves a changed state if it has less than half the size of its file and its log. It
// returns the time that the measurement has taken. The caller has the turn.
func (b *memoryBackend) shrink() time.Duration {
	r := b.r
	stored := b.fileBytes.Load() + b.logBytes.Load()
	if r.ctx.Err() != nil || stored < minShrinkBytes || b.measuredSeq == r.applied().Seq || r.LogEnd().Seq == 0 || r.mayNeedPreviousBuild() {
		return 0
	}
	b.measuredSeq = r.applied().Seq
	began := time.Now()
	var size byteCounter
	err := b.writeTo(&size)
	took := time.Since(began)
	unused := stored - int64(size)
	// Overwrites alone bring no snapshot before SnapshotBytes. An error is left to the next one.
	isDue := unused > b.minLogBytes || int64(size) < b.fileBytes.Load()/2
	if err == nil && isDue && unused > max(int64(size), minShrinkBytes) {
		r.noteSave(b.save())
		r.releaseSaved()
	}
	return took
}
