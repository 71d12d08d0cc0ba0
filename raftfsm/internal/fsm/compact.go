package fsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// bbolt reuses free pages but never shrinks its file, so the file is rewritten when the state falls
// below half of its peak size.
//
// The ratio of file size to state size would be a bad trigger, because steady writes alone can
// raise it to four. Pages are half full, and a checkpoint may copy them all.

const (
	// minCompactionBytes is the minimum space that a compaction must reclaim to be worthwhile.
	minCompactionBytes = 4 << 20
	// keyValueOverheadBytes is bbolt's overhead per key-value pair, in bytes.
	keyValueOverheadBytes = 16
	// steadySpaceAmplification is the ratio of file size to state size under steady writes.
	steadySpaceAmplification = 4
	// Measuring the state's size needs a full scan. So it is only repeated after
	// 1/remeasureKeyDivisor of the keys were written, or after remeasureInterval.
	remeasureKeyDivisor, remeasureInterval = 100, time.Minute
)

// stateSizeGauge measures the size of the state, and limits how often that happens.
type stateSizeGauge struct {
	// The next measurement is due after keysLeft more keys are written, or at dueAt.
	keysLeft int
	dueAt    time.Time
}

// shouldMeasure records that a checkpoint has written the given number of keys, and reports whether
// the state's size should be measured again.
func (g *stateSizeGauge) shouldMeasure(keys int, now time.Time) bool {
	g.keysLeft -= keys
	return g.keysLeft <= 0 || !now.Before(g.dueAt)
}

// measure returns the number of bytes that v needs in bbolt, and schedules the next measurement.
func (g *stateSizeGauge) measure(v state.View, now time.Time) (used int64) {
	keys := 0
	for key, value := range v.Ascend("", "") {
		used += int64(len(key) + len(value) + keyValueOverheadBytes)
		keys++
	}
	g.keysLeft, g.dueAt = keys/remeasureKeyDivisor, now.Add(remeasureInterval)
	return used
}

// compactIfShrunk rewrites the file if the state has shrunk enough. writtenKeys is the number of
// keys that the last checkpoint wrote. An error means that the file can't be used any more. The
// caller must hold cp.mu.
func (cp *Checkpointer) compactIfShrunk(a *checkpoint.State, writtenKeys int) error {
	size := cp.file.Size()
	spare := size - cp.file.GrowthStep() // even a compacted file may have this much slack
	if spare <= minCompactionBytes || !cp.gauge.shouldMeasure(writtenKeys, time.Now()) {
		return nil
	}
	used := cp.gauge.measure(a.View, time.Now())
	cp.peakStateBytes = max(cp.peakStateBytes, used)
	if used >= cp.peakStateBytes/2 || spare-2*used < minCompactionBytes || !cp.disk.Fits(2*used) {
		return nil
	}
	path := cp.file.Path()
	next := filepath.Join(filepath.Dir(path), checkpoint.CompactFileName)
	cp.peakStateBytes = used // set even on failure, so that not every checkpoint retries
	if err := checkpoint.Create(next, a, cp.withWatchdogUnlessClosing); err != nil {
		cp.log.Warn("the state's file could not be compacted, so it keeps its size", "file", path, "error", errors.Join(err, os.Remove(next)))
		return nil
	}
	err := cp.withWatchdog("the compaction of "+path, size, func() (err error) {
		file, err := checkpoint.Replace(cp.file, next)
		if err == nil {
			cp.file = file
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("compact %s: %w", path, err)
	}
	cp.log.Info("the state's file was compacted", "file", path, "bytes_before", size, "bytes", cp.file.Size())
	return nil
}

// withWatchdog runs a disk call under the watchdog, with a timeout that grows with bytes. If the
// call doesn't return in time, the member stops.
func (cp *Checkpointer) withWatchdog(operation string, bytes int64, call func() error) error {
	c := cp.watchdog.Begin(operation, disk.WriteTime(bytes))
	defer c.End()
	return cp.wrapWrite(call)
}

// withWatchdogUnlessClosing is like withWatchdog, but returns an error once the member closes.
func (cp *Checkpointer) withWatchdogUnlessClosing(operation string, bytes int64, call func() error) error {
	if cp.isClosing() {
		return errStopped
	}
	return cp.withWatchdog(operation, bytes, call)
}

func (cp *Checkpointer) isClosing() bool {
	select {
	case <-cp.closing:
		return true
	default:
		return false
	}
}
