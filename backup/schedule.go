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
	// stallTimeout is how long a transfer may make no progress. The duration of a whole backup has
	// no limit, because it depends on the size of the state.
	stallTimeout = 15 * time.Minute
	// retentionTimeout limits the removal of old backups. It is shorter than stallTimeout, so
	// slow removals don't fail a backup.
	retentionTimeout = 10 * time.Minute
	// retryAfter is the time between two attempts while backups fail.
	retryAfter = 5 * time.Minute
	// overdueAfter is how long the first attempt of a schedule may run before old backups are
	// reported.
	overdueAfter = 15 * time.Minute
)

// Schedule saves a backup after each interval, while this member is the metasrv leader. The backups
// in the store say when the next one is due. So another metasrv leader goes on with the schedule.
type Schedule struct {
	// Store gets the backups. If it is nil, the schedule does nothing.
	Store    Store
	Interval time.Duration
	// Retain is the number of backups that are kept. Backups of other clusters are never removed,
	// nor are those from before the cluster was restored or recovered.
	Retain int
	// State returns the current state.
	State func(context.Context) (snapshot.Snapshot, error)
	Log   *slog.Logger

	// slot allows one backup at a time. It stays taken while the store hangs.
	slot chan struct{}
	// sameDisk is set if the last backup was on the disk of the data folder. slot guards it.
	sameDisk bool
	running  sync.WaitGroup

	// lastSuccess is in seconds since 1970.
	lastSuccess, failures atomic.Int64
	// began is when Run was called, in seconds since 1970, or 0 if it has returned.
	began atomic.Int64
	// failed is set when an attempt fails. listed is set when the store has listed its backups. Run
	// clears both at its start.
	failed, listed atomic.Bool
}

// NewSchedule returns a schedule for one member. The caller must set the exported fields.
func NewSchedule() *Schedule {
	return &Schedule{slot: make(chan struct{}, 1)}
}

// Run saves backups until ctx ends. It then returns at once, even if the store hangs.
func (s *Schedule) Run(ctx context.Context) {
	s.failed.Store(false)
	s.listed.Store(false)
	s.began.Store(time.Now().Unix())
	defer s.began.Store(0)
	for s.Store != nil {
		wait, err := s.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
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

// Overdue reports whether the last good backup is older than two intervals. It also returns the
// time of the backup, or zero if the time is unknown. Overdue reports false for overdueAfter after
// the start of Run, unless an attempt has failed.
func (s *Schedule) Overdue(now time.Time) (last time.Time, overdue bool) {
	began := s.began.Load()
	if s.Store == nil || began == 0 || !s.failed.Load() && now.Sub(time.Unix(began, 0)) < overdueAfter {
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

// Wait waits until the last backup has ended, but not longer than limit. The context of Run must
// have ended.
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

// runOnce saves a backup if one is due, and returns the time until the next one. A call to a store
// may hang forever, so it gets a goroutine of its own.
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
		case s.slot <- struct{}{}:
			defer func() { <-s.slot }()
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
	case <-ended: // cancel is called after the end, too
		return next, failed
	default:
		return 0, context.Cause(ctx)
	}
}

// saveIfDue saves a backup if one is due. It calls progress after each piece of data of the backup.
func (s *Schedule) saveIfDue(ctx context.Context, progress func()) (wait time.Duration, err error) {
	now, err := s.State(ctx)
	if err != nil {
		return 0, err
	}
	files, err := s.Store.List(ctx)
	if err != nil {
		return 0, err
	}
	latest := latestBefore(ofCluster(files, nameOf(now.Meta)), time.Now())
	if !latest.IsZero() {
		s.lastSuccess.Store(latest.Unix())
	}
	s.listed.Store(true)
	if wait := time.Until(latest.Add(s.Interval)); wait > 0 {
		return wait, nil
	}
	// Listing may have taken long.
	if now, err = s.State(ctx); err != nil {
		return 0, err
	}
	name := nameOf(now.Meta)
	info, err := s.Store.Save(ctx, name, now, progress)
	if err != nil {
		return 0, err
	}
	s.lastSuccess.Store(name.Time.Unix())
	s.Log.Info("saved a backup", "store", s.Store.String(), "file", name.String(), "keys", info.Keys, "bytes", info.Bytes)
	s.reportSameDisk()
	if err := s.removeOld(ctx, name); err != nil {
		s.Log.Warn("old backups can't be removed; remove them yourself before the store is full", "store", s.Store.String(), "error", err)
	}
	return time.Until(name.Time.Add(s.Interval)), nil
}

// reportSameDisk warns if the folder of the backups is on the disk of the data folder. That is also
// the case if the folder belongs to a volume that isn't mounted. It warns once, until the folder is
// on another disk.
func (s *Schedule) reportSameDisk() {
	f, isFolder := s.Store.(*folder)
	same := isFolder && f.onDataDisk()
	if same && !s.sameDisk {
		s.Log.Warn("the backups are on the disk of the data folder, and would be lost with it: mount the volume of the backups, or name a folder on another disk",
			"store", f.dir, "data_dir", f.DataDir)
	}
	s.sameDisk = same
}

// nameOf returns the name for a backup of a state. The time in the name is the current time.
func nameOf(state *storagepb.ImageMeta) Name {
	return Name{
		ClusterID: state.ClusterId, Incarnation: state.ClusterIncarnation,
		Time: time.Now().UTC().Truncate(time.Second), Revision: state.Revision,
	}
}

// removeOld removes the oldest backups of the cluster. It keeps the one that was saved just now,
// whatever the times of the others are.
func (s *Schedule) removeOld(ctx context.Context, saved Name) error {
	ctx, cancel := context.WithTimeout(ctx, retentionTimeout)
	defer cancel()
	files, err := s.Store.List(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, f := range beyondRetention(ofCluster(files, saved), saved, s.Retain) {
		if err := s.Store.Remove(ctx, f.Name); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", f, err))
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("%d left, such as %w", len(errs), errs[0])
	}
	return nil
}

// ofCluster returns the backups of the same incarnation of the same cluster as name, in the same
// order.
func ofCluster(files []File, name Name) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return !f.sameCluster(name) })
}

// beyondRetention returns the backups to remove, so that the latest ones remain. It never returns
// saved. If the clock of a member was ahead, some backups are later than saved. It returns these
// first.
func beyondRetention(files []File, saved Name, retain int) []File {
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

// latestBefore returns the time of the latest backup up to now, or zero. If the clock of a member
// was ahead, there are later backups. They would delay the next backup.
func latestBefore(files []File, now time.Time) (latest time.Time) {
	for _, f := range files {
		if !f.Time.After(now) {
			latest = f.Time
		}
	}
	return latest
}
