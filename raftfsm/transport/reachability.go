package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft backs off for up to ten seconds after failed AppendEntries calls, and successful heartbeats
// don't reset the backoff. So after one failure, the transport blocks the next call until a
// heartbeat succeeds. The backoff stays short, and a returning member receives entries immediately.

// unreachablePollInterval is how often a request that is held back for an unreachable member checks
// whether the term has ended or the member was removed.
const unreachablePollInterval = 500 * time.Millisecond

// reachability tracks unreachable members, and lets senders wait for their return.
type reachability struct {
	mu          sync.Mutex
	unreachable map[raft.ServerID]chan struct{} // closed when the member responds
	// returnedAt is when each member last responded after it was unreachable.
	returnedAt map[raft.ServerID]time.Time
	// replicatesTo reports whether this member is still the leader of term and id is still in the
	// cluster.
	replicatesTo func(id raft.ServerID, term uint64) bool
	closed       chan struct{}
	once         sync.Once
}

func newReachability() *reachability {
	return &reachability{unreachable: make(map[raft.ServerID]chan struct{}), returnedAt: make(map[raft.ServerID]time.Time), closed: make(chan struct{}),
		replicatesTo: func(raft.ServerID, uint64) bool { return false }}
}

func (r *reachability) setReplicatesToFunc(replicatesTo func(id raft.ServerID, term uint64) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.replicatesTo = replicatesTo
}

// isReplicationTarget reports whether this member is still the leader of term and id is still in
// the cluster.
func (r *reachability) isReplicationTarget(id raft.ServerID, term uint64) bool {
	r.mu.Lock()
	replicatesTo := r.replicatesTo
	r.mu.Unlock()
	return replicatesTo(id, term)
}

// record marks member id as reachable if err is nil, and as unreachable otherwise.
func (r *reachability) record(id raft.ServerID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	back, away := r.unreachable[id]
	switch {
	case err == nil && away:
		close(back)
		r.returnedAt[id] = time.Now()
		delete(r.unreachable, id)
	case err != nil && !away:
		r.unreachable[id] = make(chan struct{})
	}
}

// ReturnedAt returns when member id last responded after it was unreachable, or the zero time.
func (t *Transport) ReturnedAt(id raft.ServerID) time.Time {
	t.reachability.mu.Lock()
	defer t.reachability.mu.Unlock()
	return t.reachability.returnedAt[id]
}

// awaitReachable blocks while member id is unreachable. It returns early if the member is removed,
// term is over or the transport closes.
func (r *reachability) awaitReachable(id raft.ServerID, term uint64) {
	r.mu.Lock()
	back, away := r.unreachable[id]
	replicatesTo := r.replicatesTo
	r.mu.Unlock()
	if !away {
		return
	}
	ticker := time.NewTicker(unreachablePollInterval)
	defer ticker.Stop()
	for replicatesTo(id, term) {
		select {
		case <-back:
			return
		case <-r.closed:
			return
		case <-ticker.C:
		}
	}
}

func (r *reachability) close() { r.once.Do(func() { close(r.closed) }) }

// isHeartbeat reports whether a message is a heartbeat, without entries and without a commit index.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && req.LeaderCommitIndex == 0
}
