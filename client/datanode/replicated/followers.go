package replicated

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// The pause after a snapshot that a follower has failed to install doubles from
	// minSnapshotPause to maxSnapshotPause. It is at least snapshotPauseFactor times the attempt.
	minSnapshotPause, maxSnapshotPause = time.Second, time.Minute
	snapshotPauseFactor                = 4
	// storageFailedReason is the reason that datanode.Status gives to the errors of a disk or a
	// program.
	storageFailedReason = "STORAGE_FAILED"
)

// failedSnapshot is the last snapshot for a follower, if it has not installed it.
type failedSnapshot struct {
	err     error
	pause   time.Duration
	retryAt time.Time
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
	mu              sync.Mutex
	byNode          map[uint64]followerInfo
	failedSnapshots map[uint64]failedSnapshot
	// haveOtherBuild is true if a follower may give a write another outcome than the leader.
	haveOtherBuild atomic.Bool
}

func (f *followers) get(node uint64) followerInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byNode[node]
}

// checkSnapshotIsDue returns an error during the pause after a failed snapshot.
func (f *followers) checkSnapshotIsDue(node uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if failed := f.failedSnapshots[node]; time.Now().Before(failed.retryAt) {
		return fmt.Errorf("the last snapshot was not installed, and the next one follows after a pause: %w", failed.err)
	}
	return nil
}

// noteSnapshot records the result of a snapshot. Only an error of the follower's storage or program
// counts, because a restart or a broken connection says nothing about the next attempt.
func (f *followers) noteSnapshot(node uint64, took time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err == nil:
		delete(f.failedSnapshots, node)
	case client.Reason(err) == storageFailedReason:
		if f.failedSnapshots == nil {
			f.failedSnapshots = map[uint64]failedSnapshot{}
		}
		pause := min(max(minSnapshotPause, 2*f.failedSnapshots[node].pause), maxSnapshotPause)
		f.failedSnapshots[node] = failedSnapshot{err: err, pause: pause, retryAt: time.Now().Add(max(pause, snapshotPauseFactor*took))}
	}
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
