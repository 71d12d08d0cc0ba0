package datanode

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/seed"
)

// TestPartsTakeAboutTheirTime checks that the size of the parts adapts until a part takes about
// targetBatchTime.
func TestPartsTakeAboutTheirTime(t *testing.T) {
	var p batchSizer
	for _, perSecond := range []int{1 << 20, 100 << 20, 4 << 20, 10 << 10} {
		var took time.Duration
		for range 20 {
			took = time.Duration(p.size()) * time.Second / time.Duration(perSecond)
			p.observe(p.size(), took)
		}
		minSize, maxSize := minBatchBytes*time.Second/time.Duration(perSecond), maxBatchBytes*time.Second/time.Duration(perSecond)
		if want := min(max(targetBatchTime, minSize), maxSize); took < want*9/10 || took > want*11/10 {
			t.Errorf("at %d bytes/s a part of %d bytes takes %s, want %s", perSecond, p.size(), took, want)
		}
	}
}

// TestPartsFollowTheDisk changes between disks that differ in the time of a sync and in their
// throughput. A slow sync must leave the parts large, because smaller parts would take about as
// long. A low throughput must make them small.
func TestPartsFollowTheDisk(t *testing.T) {
	type disk struct {
		sync             time.Duration
		perSecond        int
		minSize, maxSize int // limits for the size of most parts
	}
	fast := disk{time.Millisecond, 200 << 20, maxBatchBytes, maxBatchBytes}
	slowSync := disk{500 * time.Millisecond, 200 << 20, maxBatchBytes, maxBatchBytes}
	verySlowSync := disk{2 * time.Second, 50 << 20, maxBatchBytes, maxBatchBytes}
	slow := disk{5 * time.Millisecond, 1 << 20, 400 << 10, 600 << 10}
	verySlow := disk{5 * time.Millisecond, 50 << 10, minBatchBytes, minBatchBytes}
	both := disk{500 * time.Millisecond, 1 << 20, 400 << 10, 600 << 10}
	disks := []disk{fast, slowSync, verySlowSync, slow, verySlow, both}
	for i, before := range disks {
		for k, after := range disks {
			var p batchSizer
			store := func(d disk) (size int) {
				size = p.size()
				p.observe(size, d.sync+time.Duration(size)*time.Second/time.Duration(d.perSecond))
				return size
			}
			for range 30 {
				store(before)
			}
			for range 30 {
				store(after)
			}
			fitting := 0
			for range 20 {
				if size := store(after); size >= after.minSize && size <= after.maxSize {
					fitting++
				}
			}
			if fitting < 15 {
				t.Errorf("from disk %d to %d: %d of 20 parts have %d to %d bytes, the next has %d",
					i, k, fitting, after.minSize, after.maxSize, p.size())
			}
		}
	}
}

// TestOnePauseKeepsPartsLarge checks that a single part that took long, for example because the
// process was paused, doesn't make the next parts much smaller.
func TestOnePauseKeepsPartsLarge(t *testing.T) {
	var p batchSizer
	for range 10 {
		p.observe(p.size(), 100*time.Millisecond)
	}
	p.observe(p.size(), 20*time.Second)
	for range 4 {
		if p.size() < maxBatchBytes/4 {
			t.Errorf("after a pause the next part may have %d bytes", p.size())
		}
		p.observe(p.size(), 100*time.Millisecond)
	}
}

// TestSmallWritesDoNotSlowLargeOnes checks that small writes don't lower the measured rate. Their
// time says nothing about the throughput of the disk.
func TestSmallWritesDoNotSlowLargeOnes(t *testing.T) {
	var p batchSizer
	p.observe(maxBatchBytes, targetBatchTime/4)
	before := p.size()
	for range 100 {
		p.observe(100, 10*time.Millisecond)
	}
	if p.size() != before {
		t.Errorf("after small writes the next part may have %d bytes, want %d", p.size(), before)
	}
}

// TestSmallWritesRecoverFromAPause checks that small writes are accepted again after a pause, for
// example while a follower was away.
func TestSmallWritesRecoverFromAPause(t *testing.T) {
	var p batchSizer
	for range 3 {
		p.observe(1000, 4*time.Second)
	}
	for range 100 {
		p.observe(min(1000, p.queueLimit()), 5*time.Millisecond)
	}
	if limit := p.queueLimit(); limit < minBatchBytes {
		t.Errorf("%d bytes of writes may wait, want %d at least", limit, minBatchBytes)
	}
}

// TestSmallWritesRecoverFromASlowGroup checks that small writes are accepted again after a slow
// larger group. The fast small writes after it show that the disk is faster.
func TestSmallWritesRecoverFromASlowGroup(t *testing.T) {
	var p batchSizer
	p.observe(minBatchBytes, 20*time.Second)
	for range 20 {
		p.observe(min(1000, p.queueLimit()), 5*time.Millisecond)
	}
	if limit := p.queueLimit(); limit < minBatchBytes {
		t.Errorf("%d bytes of writes may wait, want %d at least", limit, minBatchBytes)
	}
}

// TestAnyHistoryIsForgotten checks that the estimates recover from any earlier parts, such as empty
// ones, parts of the same size, and parts that took no time or an hour.
func TestAnyHistoryIsForgotten(t *testing.T) {
	sizes := []int{0, 1, 1000, minBatchBytes, minBatchBytes, maxBatchBytes, 64 << 20}
	times := []time.Duration{0, time.Microsecond, 10 * time.Millisecond, 10 * time.Millisecond, 4 * time.Second, time.Hour}
	first, count := seed.Base(t), uint64(2000)
	if one, ok := seed.ToReplay(t); ok {
		first, count = one, 1
	}
	for seed := first; seed < first+count; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		var large, small batchSizer
		for range random.IntN(12) {
			bytes, took := sizes[random.IntN(len(sizes))], times[random.IntN(len(times))]
			large.observe(bytes, took)
			small.observe(bytes, took)
			if size := large.size(); size < minBatchBytes/smallBatchDivisor || size > maxBatchBytes || large.queueLimit() < 0 {
				t.Fatalf("seed %d: a part may have %d bytes, and %d bytes may wait", seed, size, large.queueLimit())
			}
		}
		for range 40 {
			size := large.size()
			large.observe(size, 2*time.Millisecond+time.Duration(size)*time.Second/(50<<20))
			small.observe(min(1000, small.queueLimit()), 5*time.Millisecond)
		}
		if limit := large.queueLimit(); limit < 50<<20 || limit > 200<<20 {
			t.Errorf("seed %d: %d bytes may wait for a disk that stores 50 MiB a second", seed, limit)
		}
		if limit := small.queueLimit(); limit < minBatchBytes {
			t.Errorf("seed %d: %d bytes of small writes may wait", seed, limit)
		}
	}
}
