package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// After each failed message to a member, raft waits longer before it sends the next entries, up to
// ten seconds. It does not notice that the member is back, although it sends heartbeats all the
// time. So after a failure, the next message with entries waits here for a response to a heartbeat.
// Raft counts one failure, and the member gets the entries as soon as it is back.

// reachPollInterval is the time between two checks whether a waiting message is still needed.
const reachPollInterval = 500 * time.Millisecond

// reachability knows which members don't respond.
type reachability struct {
	mu          sync.Mutex
	unreachable map[raft.ServerID]chan struct{} // closed when the member responds
	// wanted reports whether a member still needs the entries of a term.
	wanted func(id raft.ServerID, term uint64) bool
	closed chan struct{}
	once   sync.Once
}

func newReachability() *reachability {
	return &reachability{unreachable: make(map[raft.ServerID]chan struct{}), closed: make(chan struct{}),
		wanted: func(raft.ServerID, uint64) bool { return false }}
}

func (r *reachability) setWanted(wanted func(id raft.ServerID, term uint64) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted = wanted
}

// isWanted reports whether a member still needs the messages of a term.
func (r *reachability) isWanted(id raft.ServerID, term uint64) bool {
	r.mu.Lock()
	wanted := r.wanted
	r.mu.Unlock()
	return wanted(id, term)
}

// record records the result of a message.
func (r *reachability) record(id raft.ServerID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	back, away := r.unreachable[id]
	switch {
	case err == nil && away:
		close(back)
		delete(r.unreachable, id)
	case err != nil && !away:
		r.unreachable[id] = make(chan struct{})
	}
}

// await waits until a member responds, or no longer needs the entries of the term.
func (r *reachability) await(id raft.ServerID, term uint64) {
	r.mu.Lock()
	back, away := r.unreachable[id]
	wanted := r.wanted
	r.mu.Unlock()
	if !away {
		return
	}
	ticker := time.NewTicker(reachPollInterval)
	defer ticker.Stop()
	for wanted(id, term) {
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
