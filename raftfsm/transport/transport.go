package transport

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// These are the limits for raft's messages.
const (
	// MaxAppend is the highest number of entries in a message.
	MaxAppend = 32
	// MaxAppendBytes is the highest size of these entries, unless there is only one. The disk of a
	// member counts as hanging if it takes too long to store a message.
	MaxAppendBytes = 8 << 20
)

// Transport adds to the network transport of raft. Entries wait for members that are down
// (reachability) and are paced, and the log keeps the entries that a member still needs (pins).
// Both ends check requests (append_check.go), and received requests don't wait forever (inbox).
// Heartbeats take no fast path of raft: it would handle AppendEntries outside its main goroutine,
// and logs could differ (hashicorp/raft#695, not fixed in v1.7.3).
//
// Set its fields before raft starts.
type Transport struct {
	*raft.NetworkTransport
	log      *logstore.Store
	reach    *reachability
	progress *progressTracker
	pace     *pacer
	inbox    *inbox
	// receiving counts the goroutine of the inbox.
	receiving sync.WaitGroup
	// term returns the current term of raft. It is nil while raft starts.
	term atomic.Pointer[func() uint64]
	// voted receives the time that a member took for its vote. It is nil while raft starts.
	voted atomic.Pointer[func(time.Duration)]
	// detachedCalls tracks the goroutines of requests that raft has abandoned.
	detachedCalls sync.WaitGroup
	// Locate returns the current address of a member whose address in raft's configuration is addr.
	// nil returns addr.
	Locate func(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress
	// Own returns the address at which other members dial this one. nil returns the address of the
	// listener.
	Own func() string
	// Defers reports whether this member lets the others start an election first. It may be nil.
	Defers func() bool
	// TimeoutNowLimit limits the last step of a transfer. Raft refuses all writes until that step
	// has ended.
	TimeoutNowLimit time.Duration
	// BeforeTimeoutNow lets tests delay the last step of a transfer.
	BeforeTimeoutNow func()
}

// New returns the transport of a member on its connections. timeout is how long another member may
// take to store a message.
func New(layer raft.StreamLayer, timeout time.Duration, log *logstore.Store, logger hclog.Logger) *Transport {
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  layer,
		MaxPool: maxPool,
		// With one request in flight, raft uses no pipeline. A pipeline can stop forever after a
		// follower has refused an append (hashicorp/raft#612, not fixed in v1.7.3):
		// pipelineReplicate sends once more while nobody reads the responses. With group commit,
		// this setting costs nothing measurable.
		MaxRPCsInFlight: 1,
		Timeout:         timeout,
		Logger:          logger,
	})
	network.TimeoutScale = int(disk.SlowestRate * timeout.Seconds())
	reach, pins := newReachability(), log.Pins()
	t := &Transport{
		log: log, reach: reach, progress: newProgressTracker(), TimeoutNowLimit: timeout, NetworkTransport: network,
		pace:  &pacer{written: pins.Written, isUrgent: pins.IsUrgent, wanted: reach.isWanted, closed: reach.closed},
		inbox: &inbox{from: network.Consumer(), out: make(chan raft.RPC), timeout: timeout, closed: reach.closed, log: log},
	}
	t.inbox.isOver, t.inbox.isCurrent, t.inbox.responders = t.isOver, t.isCurrent, &t.detachedCalls
	t.receiving.Go(t.inbox.run)
	return t
}

// target returns the target for Mux.Dial.
func (t *Transport) target(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	if t.Locate != nil {
		addr = t.Locate(id, addr)
	}
	return peernet.Target(id, addr)
}

// EncodePeer returns the address that raft names in its requests, which is always the member's own.
// Followers ask the metasrv leader at that address. It may have changed since raft was started.
func (t *Transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if t.Own != nil {
		addr = raft.ServerAddress(t.Own())
	}
	return t.NetworkTransport.EncodePeer(id, addr)
}

// Consumer returns the channel from which raft takes the requests of other members.
func (t *Transport) Consumer() <-chan raft.RPC { return t.inbox.out }

// isCurrent reports whether this member is still in a term.
func (t *Transport) isCurrent(term uint64) bool {
	now := t.term.Load()
	return broken.Has("mixed") || now != nil && (*now)() == term
}

// isOver reports whether this member has left a term. It returns true while the current term is
// unknown.
func (t *Transport) isOver(term uint64) bool {
	now := t.term.Load()
	return now == nil || (*now)() > term
}

// ErrDeposed is the error for a heartbeat of a member that is no longer the metasrv leader.
var ErrDeposed = errors.New("this member is not the metasrv leader")

// AppendEntries sends entries or a heartbeat to another member.
func (t *Transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// Raft ends the heartbeats to a member only after it has finished reading and sending entries
	// for that member. Until then the member would refuse its vote to other candidates.
	if isHeartbeat(req) && !t.log.IsLeading() {
		return ErrDeposed
	}
	full := len(req.Entries) == MaxAppend
	limitBytes(req)
	message, stored := t.progress.begin(id, req), false
	defer func() { t.progress.end(id, message, stored) }()
	if !isHeartbeat(req) {
		t.reach.await(id, req.Term)
		if !t.isCurrent(req.Term) {
			return ErrTermOver
		}
	}
	// Raft counts entries as written that are not on this disk yet, see logstore/parallel.go.
	committed := t.log.Durable(req.LeaderCommitIndex)
	req.LeaderCommitIndex = committed
	limitCommit(req)
	began := time.Now()
	err := t.NetworkTransport.AppendEntries(id, t.target(id, addr), req, resp)
	t.reach.record(id, err)
	stored = err == nil && resp.Success
	if err == nil && resp.Success && !isHeartbeat(req) {
		t.log.Pins().Acknowledged(id, req.PrevLogEntry+uint64(len(req.Entries)), committed)
		if full {
			t.pace.sent(id, req.Entries, began)
		}
	}
	return err
}

// limitBytes shortens the entries of a request to MaxAppendBytes, but leaves at least one. Raft
// sends the rest in the next request: it goes on after the last entry in req.
func limitBytes(req *raft.AppendEntriesRequest) {
	bytes := 0
	for i, entry := range req.Entries {
		if bytes += len(entry.Data); i > 0 && bytes > MaxAppendBytes {
			req.Entries = req.Entries[:i]
			return
		}
	}
}

// InstallSnapshot streams the state to another member. The log keeps all later entries until that
// member has the state.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	held := t.log.Pins().BeginTransfer(id, req.LastLogIndex)
	err := t.NetworkTransport.InstallSnapshot(id, t.target(id, addr), req, resp, t.pace.snapshot(id, req.Term, data))
	t.log.Pins().EndTransfer(id, held, err == nil && resp.Success)
	return err
}

// Close closes the transport, and ends all waits for other members.
func (t *Transport) Close() error {
	t.reach.close()
	err := t.NetworkTransport.Close()
	t.receiving.Wait()
	return err
}

// SetHeartbeatHandler does nothing, so raft's main goroutine handles heartbeats.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// RequestPreVote asks another member whether it would vote for this one. A member that can't write
// does not ask. It could not take over, and would only prevent another member from doing so.
func (t *Transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.log.Refusing(); err != nil {
		return err
	}
	if t.Defers != nil && t.Defers() {
		return nil // the response is a refusal
	}
	return onLiveConn(func() error { return t.NetworkTransport.RequestPreVote(id, t.target(id, addr), req, resp) })
}

// RequestVote asks another member for its vote.
func (t *Transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.log.Refusing(); err != nil {
		return err
	}
	began := time.Now()
	err := onLiveConn(func() error { return t.NetworkTransport.RequestVote(id, t.target(id, addr), req, resp) })
	if voted := t.voted.Load(); voted != nil && err == nil {
		(*voted)(time.Since(began))
	}
	return err
}

// maxPool is how many connections to a member raft keeps for later requests.
const maxPool = 3

// onLiveConn repeats a request while its connection turns out to be closed. Raft keeps connections
// to a member that has restarted since. If a candidate lost its first requests on them, it would
// have to wait for the next election.
func onLiveConn(request func() error) error {
	err := request()
	for range maxPool {
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			break
		}
		err = request()
	}
	return err
}

// TimeoutNow asks another member to start an election at once.
func (t *Transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if t.BeforeTimeoutNow != nil {
		t.BeforeTimeoutNow()
	}
	responded := make(chan error, 1)
	t.detachedCalls.Go(func() { responded <- t.NetworkTransport.TimeoutNow(id, t.target(id, addr), req, resp) })
	select {
	case err := <-responded:
		return err
	case <-time.After(t.TimeoutNowLimit):
		return fmt.Errorf("member %s has not answered for %s", id, t.TimeoutNowLimit)
	}
}

// SetTerm sets the function that returns the current term of raft.
func (t *Transport) SetTerm(term func() uint64) { t.term.Store(&term) }

// SetCheck sets a function that gets each received request before raft. If it returns an error, the
// request is refused. Call SetCheck before raft starts.
func (t *Transport) SetCheck(check func(raft.RPC) error) { t.inbox.check.Store(&check) }

// SetVoted sets the function that receives the time that a member took for its vote.
func (t *Transport) SetVoted(voted func(time.Duration)) { t.voted.Store(&voted) }

// SetMembers sets two functions. wanted reports whether a member still needs the entries of a term,
// and nonvoter whether a member has no vote.
func (t *Transport) SetMembers(wanted func(id raft.ServerID, term uint64) bool, nonvoter func(raft.ServerID) bool) {
	t.reach.setWanted(wanted)
	t.pace.setNonvoter(nonvoter)
}

// Progress returns how fast a member writes the log.
func (t *Transport) Progress(id raft.ServerID) Progress { return t.progress.of(id) }

// Release ends all waits for members that don't respond.
func (t *Transport) Release() { t.reach.close() }

// Wait waits for the goroutines of requests that raft has abandoned.
func (t *Transport) Wait() { t.detachedCalls.Wait() }
