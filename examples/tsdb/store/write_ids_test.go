package store

import (
	"testing"
	"time"
)

// TestWriteAges checks that only old write ids are forgotten, unless there are too many of them.
// The most recent ids are never forgotten.
func TestWriteAges(t *testing.T) {
	t.Parallel()
	start := time.Now()
	at := func(d time.Duration) time.Time { return start.Add(d) }
	var a writeAgeTracker
	steps := []struct {
		after  time.Duration
		stored uint64
		cut    uint64
		old    uint64
	}{
		{after: 0, stored: 100_000},
		{after: writeIDRetention - 1, stored: 150_000},
		{after: writeIDRetention, stored: 150_000, old: 100_000},
		{after: writeIDRetention + time.Second, stored: 400_000, old: 100_000},
		{after: 2*writeIDRetention - 2, stored: 700_000, old: 200_000},
		{after: 2*writeIDRetention - 1, stored: 700_000, old: 200_000},
		{after: 2 * writeIDRetention, stored: 700_000, old: 200_000},
		{after: 2*writeIDRetention + time.Minute, stored: 705_000, old: 205_000},
		{after: 4 * writeIDRetention, stored: 705_001, old: 704_001},
		// New writes at the positions of undone writes are young.
		{after: 4 * writeIDRetention, stored: 705_001, cut: 600_000, old: 600_000},
		{after: 4*writeIDRetention + time.Minute, stored: 720_000, old: 600_000},
	}
	for i, s := range steps {
		if s.cut > 0 {
			a.truncate(s.cut)
		}
		a.addSample(at(s.after), s.stored)
		if got := a.lastExpiredSeq(at(s.after), s.stored); got != s.old {
			t.Errorf("step %d: %d, want %d", i, got, s.old)
		}
	}
	for i := range uint64(100_000) {
		now := at(10*writeIDRetention + time.Duration(i)*time.Second)
		a.addSample(now, 720_000+i)
		a.lastExpiredSeq(now, 720_000+i)
	}
	if n := len(a.samples); n > int(writeIDRetention/ageSampleInterval)+2 {
		t.Errorf("%d marks are kept", n)
	}
}
