package replicated

import (
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
)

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
	// haveOtherBuild is true if a follower may give a write another outcome than the leader.
	haveOtherBuild atomic.Bool
}

func (f *followers) get(node uint64) followerInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byNode[node]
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
