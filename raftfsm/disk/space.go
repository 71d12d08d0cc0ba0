package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
)

// Level is the severity of a disk space shortage. A higher level allows fewer writes.
type Level int32

const (
	// LevelOK means that all writes are allowed.
	LevelOK Level = iota
	// LevelLow means that client writes are refused. The metasrv leader's internal writes may still
	// use the reserved space.
	LevelLow
	// LevelExhausted means that all proposals are refused. A metasrv leader keeps its leadership
	// and serves reads.
	LevelExhausted
)

const (
	// MeasureInterval is the time between two measurements of the free space.
	MeasureInterval = time.Second
	// reservedSpaceDivisor sets the threshold at which even internal writes are refused: less than
	// Space.minFreeBytes / reservedSpaceDivisor bytes are free.
	reservedSpaceDivisor = 8
	// minFreeBytesToResumeWrites is the free space that is needed to accept writes again after a
	// write has failed for lack of space. It applies even if no minimum is configured.
	minFreeBytesToResumeWrites = 1 << 20
)

// Space monitors the free disk space of a data folder. Set its fields before Run. A nil Space
// always reports LevelOK.
type Space struct {
	member, dir string
	// minFreeBytes is the free space in bytes below which client writes are refused. 0 means no
	// limit.
	minFreeBytes atomic.Uint64
	// Free returns the free disk space for dir, in bytes. The default is FreeSpace.
	Free func(dir string) (uint64, error)
	log  *slog.Logger
	// Gone is called if the folder no longer exists. It may be nil.
	Gone func(error)

	level     atomic.Int32
	freeBytes atomic.Uint64

	mu sync.Mutex
	// writeFailedAt is when a write last failed for lack of space, or zero once space is available
	// again. Writes can fail although statfs shows free space, for example because of a quota.
	writeFailedAt time.Time
	// measureFailed is set if the last measurement failed.
	measureFailed bool
	// changed is closed and replaced when the level changes.
	changed chan struct{}
}

// NewSpace returns a monitor of the free disk space in dir, the data folder of the given member.
func NewSpace(member, dir string, minFreeBytes uint64, log *slog.Logger) *Space {
	d := &Space{member: member, dir: dir, Free: FreeSpace, log: log, changed: make(chan struct{})}
	d.minFreeBytes.Store(minFreeBytes)
	return d
}

// SetMinFreeBytes sets the free space in bytes below which client writes are refused. It takes
// effect at the next measurement.
func (d *Space) SetMinFreeBytes(bytes uint64) { d.minFreeBytes.Store(bytes) }

// FreeSpace returns the bytes available to unprivileged users on the file system of dir.
func FreeSpace(dir string) (uint64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return st.Bavail * uint64(st.Bsize), nil
}

// SameFileSystem reports whether two paths are on the same file system.
func SameFileSystem(path, other string) (bool, error) {
	var a, b syscall.Stat_t
	if err := errors.Join(syscall.Stat(path, &a), syscall.Stat(other, &b)); err != nil {
		return false, fmt.Errorf("compare the disks of %s and %s: %w", path, other, err)
	}
	return a.Dev == b.Dev, nil
}

// Run measures the free space periodically until ctx is done.
func (d *Space) Run(ctx context.Context) {
	ticker := time.NewTicker(MeasureInterval)
	defer ticker.Stop()
	for {
		d.Measure(time.Now())
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// Measure reads the free disk space and updates the shortage level.
func (d *Space) Measure(now time.Time) {
	free, err := d.Free(d.dir)
	if errors.Is(err, fs.ErrNotExist) && d.Gone != nil {
		// Report this as fatal, because writes to unlinked files are lost when the process exits.
		d.Gone(fmt.Errorf("the data folder %s was removed or renamed while member %s was running. Put it back if you can, and start the member again: %w",
			d.dir, d.member, err))
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		if !d.measureFailed {
			d.log.Warn("the free space of the data folder can't be read", "error", err)
		}
		d.measureFailed = true
		return
	}
	d.measureFailed = false
	d.freeBytes.Store(free)
	floor := d.minFreeBytes.Load()
	switch {
	case free < floor/reservedSpaceDivisor, now.Sub(d.writeFailedAt) < MeasureInterval, free < minFreeBytesToResumeWrites && !d.writeFailedAt.IsZero():
		d.setLevel(LevelExhausted)
		return
	case free < floor:
		d.setLevel(LevelLow)
	default:
		d.setLevel(LevelOK)
	}
	d.writeFailedAt = time.Time{}
}

// MarkFull records that a write has failed for lack of space, and sets the level to LevelExhausted.
func (d *Space) MarkFull() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writeFailedAt = time.Now()
	d.setLevel(LevelExhausted)
}

// setLevel changes the level. The caller holds d.mu.
func (d *Space) setLevel(to Level) {
	was := Level(d.level.Swap(int32(to)))
	if was == to {
		return
	}
	close(d.changed)
	d.changed = make(chan struct{})
	switch {
	case to == LevelOK:
		d.log.Info("the data folder has space again, so writes are accepted", "data_dir", d.dir, "free_bytes", d.freeBytes.Load())
	case was == LevelOK:
		d.log.Error("the disk of the data folder is full: writes are refused, but reads still work. Free some space; no restart is needed",
			"data_dir", d.dir, "free_bytes", d.freeBytes.Load(), "min_free_bytes", d.minFreeBytes.Load())
	}
}

// Level returns the current severity of the disk space shortage.
func (d *Space) Level() Level {
	if d == nil {
		return LevelOK
	}
	return Level(d.level.Load())
}

// FreeBytes returns the free space at the last measurement.
func (d *Space) FreeBytes() uint64 { return d.freeBytes.Load() }

// HasSpareSpace reports whether the free space exceeds the configured minimum by a safety margin.
// Leadership transfers prefer such members, because a leader whose disk fills up must hand over
// again.
func (d *Space) HasSpareSpace() bool {
	floor := d.minFreeBytes.Load()
	return d.Level() == LevelOK && d.freeBytes.Load() >= floor+floor/reservedSpaceDivisor
}

// HasFreeBytes reports whether all writes are allowed and at least the given number of bytes was
// free at the last measurement.
func (d *Space) HasFreeBytes(free uint64) bool {
	return d == nil || d.Level() == LevelOK && d.freeBytes.Load() >= free
}

// Fits reports whether a file of the given size can be written, even if less than the configured
// minimum would stay free. A nil Space accepts any size.
func (d *Space) Fits(bytes int64) bool {
	return d == nil || d.Level() != LevelExhausted && d.FreeBytes() > uint64(max(0, bytes))
}

// IsExhausted reports whether the disk is so full that all proposals are refused.
func (d *Space) IsExhausted() bool { return d.Level() == LevelExhausted }

// CheckWritable returns ErrDiskFull while the file system itself refuses writes.
func (d *Space) CheckWritable() error {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.writeFailedAt.IsZero() {
		return nil
	}
	return d.FullError()
}

// CheckLevel returns ErrDiskFull if the disk space shortage is at least as severe as threshold.
func (d *Space) CheckLevel(threshold Level) error {
	if d.Level() >= threshold {
		return d.FullError()
	}
	return nil
}

// FullError returns an ErrDiskFull whose message contains the free space and advice for the
// operator.
func (d *Space) FullError() *metasrv.Error {
	if d == nil { // called during startup
		return metasrv.ErrDiskFull.With("the disk of the data folder is full. Free some space there, then start the member again")
	}
	if free := d.freeBytes.Load(); free >= max(d.minFreeBytes.Load(), minFreeBytesToResumeWrites) {
		return metasrv.ErrDiskFull.With("the disk of member %s is full: it refuses writes, although %s seems to have %d MiB left. "+
			"Check for a quota, and free some space. Writes then work again without a restart", d.member, d.dir, free>>20)
	}
	return metasrv.ErrDiskFull.With("the disk of member %s is full: %s has %d MiB left, but %d MiB must stay free (--min-free-disk). "+
		"Free some space. Writes then work again without a restart", d.member, d.dir, d.freeBytes.Load()>>20, d.minFreeBytes.Load()>>20)
}

// AwaitFreeSpace blocks while the disk is too full for any write. It returns false if stop is
// closed first.
func (d *Space) AwaitFreeSpace(stop <-chan struct{}) bool {
	for {
		d.mu.Lock()
		changed := d.changed
		d.mu.Unlock()
		if !d.IsExhausted() {
			return true
		}
		select {
		case <-changed:
		case <-stop:
			return false
		}
	}
}
