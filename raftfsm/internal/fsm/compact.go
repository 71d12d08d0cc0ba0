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

// bbolt uses free pages again, but never shrinks its file. So the file is rewritten when the state
// has shrunk to less than half. Under steady writes, a file may have four times the size of its
// state: pages are half full, and a checkpoint may copy all of them. So the size of the file alone
// is no reason, or the file would be rewritten again and again.

const (
	// minCompactionBytes is the minimum space in bytes that a compaction must give back.
	minCompactionBytes = 4 << 20
	// pairOverhead is the space that bbolt needs for a key and a value, beside their bytes.
	pairOverhead = 16
	// steadyFactor is the size of the file under steady writes, as a multiple of its state.
	steadyFactor = 4
	// The size of the state is measured again when 1/measureDivisor of its keys have been written,
	// or after measurePeriod. So a small checkpoint doesn't cost a scan of a large state.
	measureDivisor, measurePeriod = 100, time.Minute
)

// sizeGauge measures the size of the state, and limits how often that happens.
type sizeGauge struct {
	// The next measurement is due when keysLeft more keys were written, or at the time at.
	keysLeft int
	at       time.Time
}

// due records that a checkpoint has written keys, and reports whether a measurement is due.
func (g *sizeGauge) due(keys int, now time.Time) bool {
	g.keysLeft -= keys
	return g.keysLeft <= 0 || !now.Before(g.at)
}

// measure returns the space in bytes that a state needs.
func (g *sizeGauge) measure(v state.View, now time.Time) (used int64) {
	keys := 0
	for key, value := range v.Ascend("", "") {
		used += int64(len(key) + len(value) + pairOverhead)
		keys++
	}
	g.keysLeft, g.at = keys/measureDivisor, now.Add(measurePeriod)
	return used
}

// compactIfShrunk rewrites the file if the state has shrunk enough. written is the number of keys
// in the last checkpoint. It returns an error only if the file can't be used any more. cp.mu is
// held.
func (cp *Checkpointer) compactIfShrunk(a *checkpoint.State, written int) error {
	size := cp.file.Size()
	spare := size - cp.file.GrowthStep() // bbolt grows even a new file by so much
	if spare <= minCompactionBytes || !cp.gauge.due(written, time.Now()) {
		return nil
	}
	used := cp.gauge.measure(a.View, time.Now())
	cp.peak = max(cp.peak, used)
	if used >= cp.peak/2 || spare-2*used < minCompactionBytes || !cp.disk.Fits(2*used) {
		return nil
	}
	path := cp.file.Path()
	next := filepath.Join(filepath.Dir(path), checkpoint.CompactName)
	cp.peak = used // after a failure too, or each checkpoint would try again
	if err := checkpoint.Create(next, a, cp.watchedUnlessClosing); err != nil {
		cp.log.Warn("the state's file could not be compacted, so it keeps its size", "file", path, "error", errors.Join(err, os.Remove(next)))
		return nil
	}
	err := cp.watched("the compaction of "+path, size, func() (err error) {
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

// watched runs a disk call under the watchdog, with a timeout that grows with bytes. If the call
// doesn't return in time, the member stops.
func (cp *Checkpointer) watched(what string, bytes int64, call func() error) error {
	c := cp.watchdog.Begin(what, disk.WriteTime(bytes))
	defer c.End()
	return cp.wrapWrite(call)
}

// watchedUnlessClosing is like watched, but returns an error once the member closes.
func (cp *Checkpointer) watchedUnlessClosing(what string, bytes int64, call func() error) error {
	if cp.isClosing() {
		return errStopped
	}
	return cp.watched(what, bytes, call)
}

func (cp *Checkpointer) isClosing() bool {
	select {
	case <-cp.closing:
		return true
	default:
		return false
	}
}
