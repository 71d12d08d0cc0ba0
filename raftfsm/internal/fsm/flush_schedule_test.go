package fsm

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

func TestFlushPace(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		name string
		// pending returns how many bytes the checkpoint lacks at each check, if there was no
		// checkpoint before.
		pending func(tick int) int
		// flushed is the check at which a checkpoint is due. The interval is 40 checks.
		flushed int
	}{
		{"nothing", func(int) int { return 0 }, 40},
		{"a steady load", func(tick int) int { return 5 * mb * tick }, 40},
		{"a load that grows", func(tick int) int { return mb * tick * tick }, 40},
		{"a small burst", func(int) int { return mb }, 40},
		{"a burst of ten seconds", func(tick int) int { return 8 * mb * min(tick, 10) }, 11},
		{"a burst that becomes a trickle", func(tick int) int { return 8*mb*min(tick, 10) + mb*tick/10 }, 11},
	} {
		t.Run(c.name, func(t *testing.T) {
			start := time.Now()
			p := flushSchedule{interval: 40 * flushCheckInterval, lastDue: start}
			tick := 1
			for !p.shouldFlush(c.pending(tick), start.Add(time.Duration(tick)*flushCheckInterval)) {
				tick++
			}
			if tick != c.flushed {
				t.Errorf("a checkpoint was due at look %d, want %d", tick, c.flushed)
			}
		})
	}
}

// A member that is killed in the quiet time after a burst has the burst in its checkpoint.
func TestBurstIsFlushedWhenItIsOver(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := newFixtureIn(t, dir)
		defer func() {
			if err := b.Checkpoints.Close(false); err != nil {
				t.Error(err)
			}
		}()
		value := strings.Repeat("v", 1<<20)
		for i := range 2 * minBurstBytes >> 20 {
			b.put(fmt.Sprint(i), value)
			time.Sleep(flushCheckInterval / 2)
		}
		if flushed := b.Checkpoints.flushedIndex.Load(); flushed != 0 {
			t.Errorf("flushed %d during the burst", flushed)
		}
		time.Sleep(3 * flushCheckInterval)
		synctest.Wait()
		if flushed := b.Checkpoints.flushedIndex.Load(); flushed != b.index {
			t.Errorf("flushed %d when the burst was over, want %d", flushed, b.index)
		}
	})
}

// If a checkpoint is due while the disk is full, it is written as soon as there is space. It must
// not wait for the next interval, because entries may wait for it.
func TestCheckpointIsWrittenOnceThereIsSpace(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := newFixtureIn(t, dir)
		free := uint64(0)
		b.Checkpoints.disk = disk.NewSpace("a", dir, 0, testLogger())
		b.Checkpoints.disk.Free = func(string) (uint64, error) { return free, nil }
		b.Checkpoints.disk.MarkFull()
		b.Checkpoints.limits.FlushBytes = 1
		b.put("a", "1")
		time.Sleep(10 * flushCheckInterval)
		if flushed := b.Checkpoints.flushedIndex.Load(); flushed != 0 {
			t.Errorf("flushed %d to a full disk", flushed)
		}
		free = 1 << 20
		b.Checkpoints.disk.Measure(time.Now())
		time.Sleep(2 * flushCheckInterval)
		synctest.Wait()
		if flushed := b.Checkpoints.flushedIndex.Load(); flushed != b.index {
			t.Errorf("flushed %d once there was space, want %d", flushed, b.index)
		}
		if err := b.Checkpoints.Close(false); err != nil {
			t.Error(err)
		}
	})
}

// The processor time of a replay at the next start is limited, too, because even small commands may
// take long.
func TestWhatTakesLongToExecuteIsFlushed(t *testing.T) {
	limits := CheckpointLimits{FlushBytes: 1000, FlushReplay: time.Second}
	for _, c := range []struct {
		flushBacklog
		tooMuch bool
	}{
		{flushBacklog{}, false},
		{flushBacklog{bytes: 999, cpuTime: time.Second - 1}, false},
		{flushBacklog{bytes: 1000}, true},
		{flushBacklog{bytes: 1, cpuTime: time.Second}, true},
	} {
		if got := c.exceeds(limits); got != c.tooMuch {
			t.Errorf("%+v: %t", c.flushBacklog, got)
		}
	}
	b := newFixture(t)
	b.mu.Lock()
	b.Checkpoints.limits.FlushReplay = 1 // every entry takes longer
	b.mu.Unlock()
	b.putNext()
	for deadline := time.Now().Add(30 * time.Second); b.Checkpoints.Index() != 1; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the entry was not flushed")
		}
	}
	if err := b.Checkpoints.Close(false); err != nil {
		t.Fatal(err)
	}
}
