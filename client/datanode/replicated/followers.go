package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// The pause after a snapshot that has not brought a follower into sync doubles from
	// minSnapshotPause to maxSnapshotPause. It is at least snapshotPauseFactor times the attempt.
	minSnapshotPause, maxSnapshotPause = time.Second, time.Minute
	snapshotPauseFactor                = 4
	// storageFailedReason is the reason that datanode.Status gives to the errors of a disk or a
	// program.
	storageFailedReason = "STORAGE_FAILED"
)

var (
	errOverrun    = errors.New("the log after it was no longer kept")
	errUnreadable = errors.New("the leader can't read its rows")
)

// snapshotBackoff has the snapshots that a follower has got since it was last in sync.
type snapshotBackoff struct {
	// err is the error of the last one.
	err     error
	pause   time.Duration
	retryAt time.Time
}

func (b *snapshotBackoff) checkIsDue() error {
	if time.Now().Before(b.retryAt) {
		return fmt.Errorf("the next snapshot follows after a pause, because the last one has not helped: %w", cmp.Or(b.err, errOverrun))
	}
	return nil
}

// count records a snapshot. Of the errors, only those of a storage or a program count, because a
// restart or a broken connection says nothing about the next attempt.
func (b *snapshotBackoff) count(took time.Duration, err error) {
	if err != nil && client.Reason(err) != storageFailedReason && !errors.Is(err, errUnreadable) {
		return
	}
	if err == nil && b.pause == 0 { // one overrun may be chance
		took = 0
	}
	b.err = err
	b.pause = min(max(minSnapshotPause, 2*b.pause), maxSnapshotPause)
	b.retryAt = time.Now().Add(max(b.pause, snapshotPauseFactor*took))
}

// lag is the state of a follower's catch-up. The calls of CatchUp for it don't overlap.
type lag struct {
	// keepsUp is true if the last call has reached the end that the log had at its start.
	keepsUp bool
	// admission is the place for entries in the follower's queue, or nil.
	admission *admission
	snapshots snapshotBackoff
}

func (l *lag) endAdmission() {
	if l.admission != nil {
		l.admission.end()
		l.admission = nil
	}
}

// followerInfo is what a region leader has learned from the responses of a follower's process.
type followerInfo struct {
	incarnation uint64
	// recorded is the last entry whose outcome the follower has recorded.
	recorded uint64
	build    string
	// versions is nil before the first response.
	versions *datanode.DataVersions
}

// followers has a followerInfo for each node that has had a follower.
type followers struct {
	mu     sync.Mutex
	byNode map[uint64]followerInfo
	lags   map[*datanode.Follower]*lag
	// haveOtherBuild is true if a follower may give a write another outcome than the leader.
	haveOtherBuild atomic.Bool
}

func (f *followers) get(node uint64) followerInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byNode[node]
}

// lagOf returns the lag of follower, which is kept until ctx is done.
func (f *followers) lagOf(ctx context.Context, follower *datanode.Follower) *lag {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known := f.lags[follower]; known != nil {
		return known
	}
	if f.lags == nil {
		f.lags = map[*datanode.Follower]*lag{}
	}
	f.lags[follower] = &lag{}
	context.AfterFunc(ctx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.lags, follower)
	})
	return f.lags[follower]
}

// noteFollower records what the follower on a node has responded.
func (r *replica) noteFollower(node uint64, info followerInfo) {
	f := &r.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byNode == nil {
		f.byNode = map[uint64]followerInfo{}
	}
	f.byNode[node] = info
	differs := !r.s.build.agreesWith(info.build, *info.versions)
	if !differs && f.haveOtherBuild.Load() {
		for _, c := range r.s.node.State(r.info.Region).Config.GetReplicas() {
			other, known := f.byNode[c.GetPeer().GetId()]
			differs = differs || known && !r.s.build.agreesWith(other.build, *other.versions)
		}
	}
	if !f.haveOtherBuild.Swap(differs) && differs && r.applied().Seq > r.replayThrough {
		r.changesToSync.Add(1) // the last writes were applied as if all builds agreed
	}
}
