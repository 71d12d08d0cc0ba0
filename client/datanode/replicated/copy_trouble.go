package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// overrunSnapshots is the number of snapshots in a row from which a replica is reported.
	overrunSnapshots = 3
	// roomMemory is how long a replica remembers that a snapshot was larger than announced.
	roomMemory = 10 * time.Minute
	// maxFilledPercent is how full metasrv lets a disk get by a new replica.
	maxFilledPercent = 85
)

var errNoRoom = errors.New("too little room for a copy")

// copyTrouble is why a replica doesn't catch up with snapshots, or can't send them. intake.mu
// guards it.
type copyTrouble struct {
	cause metasrvpb.FailedCopy_Cause
	err   error
	since time.Time
	// freeableBytes is the size of the replica, if the snapshot that has no room would fit in its
	// place.
	freeableBytes int64
	// A snapshot had more than outgrownBytes when it filled the disk, at outgrownAt.
	outgrownBytes int64
	outgrownAt    time.Time
	// installed counts the snapshots since the replica was last in sync.
	installed int
}

func (t *copyTrouble) set(cause metasrvpb.FailedCopy_Cause, err error) {
	if t.cause != cause {
		t.since = time.Now()
	}
	t.cause = cause
	t.err = err
	t.freeableBytes = 0
}

// noteUnreadable records why a region leader can't read its state for a snapshot, or that it can.
func (r *replica) noteUnreadable(err error) {
	in := &r.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case err != nil:
		in.set(metasrvpb.FailedCopy_CAUSE_NOT_READ, err)
	case in.cause == metasrvpb.FailedCopy_CAUSE_NOT_READ:
		in.copyTrouble = copyTrouble{}
	}
}

// roomForCopies returns the bytes that copies may take. Few engines survive a full disk, so a
// margin stays for what they buffer.
func roomForCopies(disk datanode.DiskUsage) int64 {
	const maxMargin, marginsPerDisk = 1 << 30, 20
	return int64(disk.Free) - int64(min(maxMargin, disk.Total/marginsPerDisk))
}

// checkRoom returns errNoRoom unless a copy may take that many more bytes.
func checkRoom(disk datanode.DiskUsage, bytes int64) error {
	if disk.Total > 0 && roomForCopies(disk) < bytes {
		return fmt.Errorf("%w: it needs %d MiB, and the disk has %d MiB to spare", errNoRoom, (bytes+1<<20-1)>>20, max(0, roomForCopies(disk))>>20)
	}
	return nil
}

// awaitRoomForCopy waits for up to yieldTime, if the log can make the room that a copy lacks.
func (s *storage) awaitRoomForCopy(ctx context.Context, bytes int64) {
	for range yieldTime / maintenanceInterval {
		disk := s.diskUsage()
		if checkRoom(disk, bytes) == nil || !s.yieldLog(bytes-roomForCopies(disk)) || !sleep.For(ctx, maintenanceInterval) {
			return
		}
	}
}

// checkSnapshotMayBegin returns an error if a snapshot doesn't fit beside others that are running,
// or if it would repeat a failure too soon.
func (r *replica) checkSnapshotMayBegin(bytes, others int64) error {
	own := r.backend.snapshotBytes() // it may hang, and heartbeats wait for in.mu
	disk := r.s.storage.diskUsage()
	in := &r.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	if time.Since(in.outgrownAt) < roomMemory {
		bytes = max(bytes, in.outgrownBytes+in.outgrownBytes/4)
	}
	if err := checkRoom(disk, bytes); err != nil {
		r.s.storage.yieldLog(bytes - roomForCopies(disk))
		in.set(metasrvpb.FailedCopy_CAUSE_NO_ROOM, err)
		if int64(disk.Used)-own+bytes <= int64(disk.Used+disk.Free)/100*maxFilledPercent {
			in.freeableBytes = own
		}
		return metasrv.ErrNotReady.With("region %s: %v", r.info.Region, err)
	}
	switch {
	case in.cause == metasrvpb.FailedCopy_CAUSE_NO_ROOM:
		in.set(metasrvpb.FailedCopy_CAUSE_UNSPECIFIED, nil)
	case in.cause == metasrvpb.FailedCopy_CAUSE_NOT_INSTALLED && time.Now().UnixNano() < r.s.retryCopiesAt.Load():
		return metasrv.ErrNotReady.With("region %s: the next snapshot follows after a pause: %v", r.info.Region, in.err)
	}
	if others > 0 && checkRoom(disk, bytes+others) != nil {
		return metasrv.ErrNotReady.With("region %s: the disk has room for the snapshot once another one has ended", r.info.Region)
	}
	return nil
}

// receiveSnapshot installs the snapshot whose parts next returns. The replica has its place in the
// queue.
func (r *replica) receiveSnapshot(ctx context.Context, next func() ([]byte, error), install installer) error {
	if err := r.checkNoSlowQuery(); err != nil {
		return err
	}
	began := time.Now()
	room := roomForCopies(r.s.storage.diskUsage())
	limiter := r.intakeLimiter()
	in := &r.intake
	if in.receiving.Swap(true) {
		return errStillReceiving
	}
	defer in.receiving.Store(false)
	defer in.loadingSince.Store(nil)
	var received int64
	var broken error
	parts := &partReader{next: func() ([]byte, error) {
		in.loadingSince.Store(nil)
		defer func() { in.loadingSince.Store(new(time.Now())) }()
		part, err := next()
		received += int64(len(part))
		broken = cmp.Or(err, limiter.Wait(ctx, len(part)))
		if broken != nil {
			return nil, broken
		}
		return part, checkRoom(r.s.storage.diskUsage(), int64(len(part)))
	}}
	err := r.backend.readSnapshot(parts, func(end datanode.Position, replace func() error) error {
		// install would wait for a slow query with the locks that a new role needs.
		if broken = r.lockQueries(ctx); broken != nil {
			return broken
		}
		r.queries.unlock()
		return install(end, replace)
	})

	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case err == nil:
		in.noteInstalled()
	case errors.Is(err, errNoRoom):
		in.outgrownBytes = min(received, room) // the engine may compress the rows
		in.outgrownAt = time.Now()
		return metasrv.ErrNotReady.With("region %s: %v", r.info.Region, err)
	case !errors.Is(err, broken) && ctx.Err() == nil && client.Reason(datanode.ToGRPC(err)) == storageFailedReason:
		in.set(metasrvpb.FailedCopy_CAUSE_NOT_INSTALLED, err)
		// So the retries of all replicas together take a fifth of the time for each running copy.
		r.s.retryCopiesAt.Store(time.Now().Add(snapshotPauseFactor * time.Since(began)).UnixNano())
	}
	return err
}

func (t *copyTrouble) noteInstalled() {
	t.installed++
	t.outgrownBytes = 0
	if t.installed < overrunSnapshots {
		t.set(metasrvpb.FailedCopy_CAUSE_UNSPECIFIED, nil)
		return
	}
	t.set(metasrvpb.FailedCopy_CAUSE_OVERRUN, fmt.Errorf("after %d snapshots in a row, its leader no longer had the log that follows", t.installed-1))
}
