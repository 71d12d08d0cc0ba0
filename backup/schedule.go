package backup

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

const (
	// stallTimeout aborts a backup that makes no progress for this long. There is no overall
	// timeout, because the duration depends on the size of the state.
	stallTimeout = 15 * time.Minute
	// retentionTimeout is the timeout for deleting old backups. It is shorter than stallTimeout, so
	// slow deletions don't make the backup count as stalled.
	retentionTimeout = 10 * time.Minute
	// retryAfter is the delay before a failed backup is retried.
	retryAfter = 5 * time.Minute
	// startupGrace is the grace period after Run starts. During it, backups are reported as overdue
	// only if an attempt has failed.
	startupGrace = 15 * time.Minute
)

// Schedule saves backups periodically while this member is the metasrv leader. The next due time is
// derived from the newest backup in the store, so the schedule survives leader changes.
type Schedule struct {
	// Store is the destination of the backups. If it is nil, the schedule does nothing.
	Store    Store
	Interval time.Duration
	// Retain is the number of backups to keep. Backups of other clusters, and backups from before a
	// restore or recovery, are never deleted.
	Retain int
	// State returns a snapshot of the current replicated state.
	State func(context.Context) (snapshot.Snapshot, error)
	Log   *slog.Logger

	// saveLock is a semaphore that allows one backup at a time. A hung call to the store keeps
	// holding it.
	saveLock chan struct{}
	// sameDisk is set if the last backup was written to the same disk as the data folder. saveLock
	// guards it.
	sameDisk bool
	running  sync.WaitGroup

	// lastSuccess is the Unix time of the last successful backup. failures counts failed attempts.
	lastSuccess, failures atomic.Int64
	// startedAt is the Unix time at which Run started, or 0 if Run is not running.
	startedAt atomic.Int64
	// failed is set once a backup attempt has failed, and listed once Store.List has succeeded. Run
	// resets both when it starts.
	failed, listed atomic.Bool
	// listing and lastErr are the parts of Status.
	listing atomic.Pointer[Status]
	lastErr atomic.Pointer[error]
}

// NewSchedule returns a schedule for one member. The caller must set the exported fields.
func NewSchedule() *Schedule {
	return &Schedule{saveLock: make(chan struct{}, 1)}
}

// Run saves backups until ctx is done. It returns promptly on cancellation, even if a call to the
// store hangs.
func (s *Schedule) Run(ctx context.Context) {
	s.failed.Store(false)
	s.listed.Store(false)
	s.lastErr.Store(nil)
	s.startedAt.Store(time.Now().Unix())
	defer s.startedAt.Store(0)
	for s.Store != nil {
		wait, err := s.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		s.lastErr.Store(&err)
		if err != nil {
			wait = min(retryAfter, s.Interval)
			s.failures.Add(1)
			s.failed.Store(true)
			s.Log.Error("no backup was saved; earlier ones are kept", "store", s.Store.String(), "error", err, "next_try_in", wait)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// Overdue reports whether the last successful backup is more than two intervals old. last is that
// backup's time, or zero if unknown. During the first 15 minutes of Run, it reports false unless an
// attempt has failed.
func (s *Schedule) Overdue(now time.Time) (last time.Time, overdue bool) {
	began := s.startedAt.Load()
	if s.Store == nil || began == 0 || !s.failed.Load() && now.Sub(time.Unix(began, 0)) < startupGrace {
		return last, false
	}
	if at := s.lastSuccess.Load(); at != 0 {
		last = time.Unix(at, 0).UTC()
	}
	overdue = now.Sub(last) > 2*s.Interval
	if !s.listed.Load() { // another metasrv leader may have saved a later backup
		last = time.Time{}
	}
	return last, overdue
}

// Wait waits up to limit for a backup in progress to finish. Run's context must already be
// cancelled.
func (s *Schedule) Wait(limit time.Duration) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.running.Wait()
	}()
	select {
	case <-ended:
	case <-time.After(limit):
	}
}

// runOnce saves a backup if one is due, and returns the time until the next backup. The work runs
// in a separate goroutine, because a call to the store may hang forever.
func (s *Schedule) runOnce(ctx context.Context) (wait time.Duration, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	silent := time.AfterFunc(stallTimeout, func() {
		cancel(fmt.Errorf("%s has neither taken nor returned data for %s: "+
			"look whether it can be read and written, and mount it again if it hangs", s.Store, stallTimeout))
	})
	ended := make(chan struct{})
	var next time.Duration
	var failed error
	s.running.Go(func() {
		defer cancel(nil)
		defer close(ended)
		defer silent.Stop()
		select {
		case s.saveLock <- struct{}{}:
			defer func() { <-s.saveLock }()
			next, failed = s.saveIfDue(ctx, func() { silent.Reset(stallTimeout) })
		case <-ctx.Done():
			failed = context.Cause(ctx)
		}
	})
	select {
	case <-ended:
		return next, failed
	case <-ctx.Done():
	}
	select {
	case <-ended: // prefer the result: finishing also cancels ctx
		return next, failed
	default:
		return 0, context.Cause(ctx)
	}
}

// saveIfDue saves a backup if one is due, and returns the time until the next backup. It calls
// progress after each chunk is written or read.
func (s *Schedule) saveIfDue(ctx context.Context, progress func()) (wait time.Duration, err error) {
	now, err := s.State(ctx)
	if err != nil {
		return 0, err
	}
	files, err := s.Store.List(ctx)
	if err != nil {
		return 0, err
	}
	latest := latestBefore(filterByCluster(files, nameOf(now.Meta)), time.Now())
	if !latest.IsZero() {
		s.lastSuccess.Store(latest.Unix())
	}
	s.listed.Store(true)
	s.recordListing(files, now.Meta.ClusterId)
	if wait := time.Until(latest.Add(s.Interval)); wait > 0 {
		return wait, nil
	}
	// Take a fresh snapshot, because listing the store may have been slow.
	if now, err = s.State(ctx); err != nil {
		return 0, err
	}
	name := nameOf(now.Meta)
	info, err := s.Store.Save(ctx, name, now, progress)
	if err != nil {
		return 0, err
	}
	s.lastSuccess.Store(name.Time.Unix())
	s.recordListing(append(files, File{Name: name, Bytes: info.Bytes}), name.ClusterID)
	s.Log.Info("saved a backup", "store", s.Store.String(), "file", name.String(), "keys", info.Keys, "bytes", info.Bytes)
	s.warnIfSameDisk()
	if err := s.removeOldBackups(ctx, name); err != nil {
		s.Log.Warn("old backups can't be removed; remove them yourself before the store is full", "store", s.Store.String(), "error", err)
	}
	return time.Until(name.Time.Add(s.Interval)), nil
}

// warnIfSameDisk warns if the backup folder shares a disk with the data folder, for example because
// the backup volume isn't mounted. It doesn't repeat the warning while the condition lasts.
func (s *Schedule) warnIfSameDisk() {
	f, isFolder := s.Store.(*folderStore)
	same := isFolder && f.onDataDisk()
	if same && !s.sameDisk {
		s.Log.Warn("the backups are on the disk of the data folder, and would be lost with it: mount the volume of the backups, or name a folder on another disk",
			"store", f.dir, "data_dir", f.DataDir)
	}
	s.sameDisk = same
}

// nameOf returns the Name for a backup of the given state, stamped with the current time.
func nameOf(state *storagepb.ImageMeta) Name {
	return Name{
		ClusterID: state.ClusterId, Incarnation: state.ClusterIncarnation,
		Time: time.Now().UTC().Truncate(time.Second), Revision: state.Revision,
	}
}

// removeOldBackups deletes this cluster's oldest backups, so that s.Retain remain. It always keeps
// the backup just written, which is named by saved.
func (s *Schedule) removeOldBackups(ctx context.Context, saved Name) error {
	ctx, cancel := context.WithTimeout(ctx, retentionTimeout)
	defer cancel()
	files, err := s.Store.List(ctx)
	if err != nil {
		return err
	}
	var errs []error
	removed := map[Name]bool{}
	for _, f := range expiredBackups(filterByCluster(files, saved), saved, s.Retain) {
		if err := s.Store.Remove(ctx, f.Name); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f, err))
			continue
		}
		removed[f.Name] = true
	}
	s.recordListing(slices.DeleteFunc(files, func(f File) bool { return removed[f.Name] }), saved.ClusterID)
	if len(errs) > 0 {
		return fmt.Errorf("%d left, such as %w", len(errs), errs[0])
	}
	return nil
}

// filterByCluster returns the files with the same cluster id and incarnation as name, preserving
// their order.
func filterByCluster(files []File, name Name) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return !f.sameCluster(name) })
}

// expiredBackups returns the backups that exceed the retention count. The backup just written
// (saved) is never included. Backups with a later timestamp result from clock skew, so they expire
// first.
func expiredBackups(files []File, saved Name, retain int) []File {
	var past, future, old []File
	for _, f := range files {
		if f.Time.After(saved.Time) {
			future = append(future, f)
			continue
		}
		past = append(past, f)
	}
	files = slices.Concat(future, past)
	for _, f := range files[:max(0, len(files)-retain)] {
		if f.Name != saved {
			old = append(old, f)
		}
	}
	return old
}

// latestBefore returns the time of the newest backup not dated after now, or zero. Future-dated
// backups result from clock skew, and must not postpone the next backup.
func latestBefore(files []File, now time.Time) (latest time.Time) {
	for _, f := range files {
		if !f.Time.After(now) {
			latest = f.Time
		}
	}
	return latest
}
