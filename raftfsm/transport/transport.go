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
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// Transport wraps raft.NetworkTransport. Set its fields before raft starts.
//
// It holds back entries for unreachable members, rate-limits non-voters, and pins log entries for
// recipients of snapshots. It validates requests at both ends (append_check.go), and times out
// queued requests (inbox.go). It disables raft's heartbeat fast path, which runs outside raft's
// main goroutine and can make logs diverge (hashicorp/raft#695, not fixed in v1.7.3).
type Transport struct {
	*raft.NetworkTransport
	log          *logstore.Store
	reachability *reachability
	progress     *progressTracker
	pacer        *pacer
	inbox        *inbox
	commits      commitFeed
	// inboxWG tracks the goroutine that runs inbox.run.
	inboxWG sync.WaitGroup
	// term returns the current term of raft. It is nil while raft starts.
	term atomic.Pointer[func() uint64]
	// onVote is called with the latency of each completed vote request. It is nil while raft
	// starts.
	onVote atomic.Pointer[func(time.Duration)]
	// onPreVote is like onVote, for pre-votes.
	onPreVote atomic.Pointer[func(raft.ServerID, time.Duration)]
	// resignedTerm is the last term that was passed to Resign.
	resignedTerm atomic.Uint64
	// detachedCalls tracks the goroutines of requests that raft has abandoned.
	detachedCalls sync.WaitGroup
	// Locate, if set, maps addr from the raft configuration to the address at which to dial member
	// id.
	Locate func(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress
	// Own, if set, returns this member's advertised raft address. The default is the listener's
	// address.
	Own func() string
	// Defers, if set, reports whether this member should hold off campaigning so that other members
	// go first.
	Defers func() bool
	// TimeoutNowLimit is the timeout of the TimeoutNow RPC, the last step of a leadership transfer.
	// Raft refuses all writes until that RPC returns.
	TimeoutNowLimit time.Duration
	// RoundTrip, if set, returns the usual round trip to member id. It extends TimeoutNowLimit.
	RoundTrip func(id raft.ServerID) time.Duration
	// FastestRoundTrip, if set, returns the round trip of the idle network to member id. Without
	// it, only one request with entries is in flight.
	FastestRoundTrip func(id raft.ServerID) time.Duration
	// BeforeTimeoutNow, if set, is called before each TimeoutNow RPC. Tests use it to delay a
	// leadership transfer.
	BeforeTimeoutNow func()
}

// New returns a Transport that communicates over layer. timeout is the RPC timeout, which must
// cover the receiver's disk write.
func New(layer raft.StreamLayer, timeout time.Duration, log *logstore.Store, logger hclog.Logger) *Transport {
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          layer,
		MaxPool:         maxPooledConns,
		MaxRPCsInFlight: maxInFlight,
		Timeout:         timeout,
		Logger:          logger,
	})
	network.TimeoutScale = int(disk.SlowestRate * timeout.Seconds())
	reach, pins := newReachability(), log.Pins()
	t := &Transport{
		log: log, reachability: reach, progress: newProgressTracker(), TimeoutNowLimit: timeout, NetworkTransport: network,
		pacer: &pacer{bytesWritten: pins.BytesWritten, isUrgent: pins.IsTransferUrgent, replicatesTo: reach.isReplicationTarget, closed: reach.closed},
		inbox: &inbox{incoming: network.Consumer(), toRaft: make(chan raft.RPC), timeout: timeout, closed: reach.closed, log: log},
	}
	t.inbox.isPastTerm, t.inbox.isCurrentTerm, t.inbox.responders = t.isPastTerm, t.isCurrentTerm, &t.detachedCalls
	t.inboxWG.Go(t.inbox.run)
	return t
}

// dialTarget returns the address to pass to peernet.Mux.Dial for member id, after applying Locate.
func (t *Transport) dialTarget(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	if t.Locate != nil {
		addr = t.Locate(id, addr)
	}
	return peernet.Target(id, addr)
}

// EncodePeer encodes the sender address for raft's requests. Raft passes the address from its
// startup, which may be outdated. EncodePeer substitutes the current address, because followers use
// it to contact the leader.
func (t *Transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if t.Own != nil {
		addr = raft.ServerAddress(t.Own())
	}
	return t.NetworkTransport.EncodePeer(id, addr)
}

// Consumer returns the channel from which raft receives incoming RPCs.
func (t *Transport) Consumer() <-chan raft.RPC { return t.inbox.toRaft }

// isCurrentTerm reports whether term is this member's current term.
func (t *Transport) isCurrentTerm(term uint64) bool {
	now := t.term.Load()
	return now != nil && (*now)() == term
}

// isPastTerm reports whether term is older than this member's current term. It returns true while
// the current term is unknown.
func (t *Transport) isPastTerm(term uint64) bool {
	now := t.term.Load()
	return now == nil || (*now)() > term
}

// ErrDeposed is returned for an outgoing heartbeat after this member has lost the leadership.
var ErrDeposed = errors.New("this member is not the metasrv leader")

// Resign stops all replication and heartbeats of term. Raft has no call that makes a leader step
// down, but it does so when its lease ends.
func (t *Transport) Resign(term uint64) { t.resignedTerm.Store(term) }

// AppendEntries sends entries or a heartbeat to another member, and waits for the response.
func (t *Transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(req) {
		return t.sendHeartbeat(id, addr, req, resp)
	}
	if t.hasResigned(req.Term) {
		return ErrDeposed
	}
	full := len(req.Entries) == MaxAppendEntries
	t.fitEntries(req)
	call := t.beginCall(id, req)
	t.reachability.awaitReachable(id, req.Term)
	if err := t.prepare(req); err != nil {
		t.progress.end(id, call.message, false)
		return err
	}
	began := time.Now()
	err := t.NetworkTransport.AppendEntries(id, t.dialTarget(id, addr), req, resp)
	t.endCall(call, resp, err)
	if err == nil && resp.Success && full {
		t.pacer.throttleAfterSend(id, req.Entries, began)
	}
	return err
}

func (t *Transport) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// Drop the heartbeats of a deposed leader, because they make followers reject other candidates.
	// Raft itself keeps sending them until its replication goroutine has finished.
	if !t.log.IsLeading() || t.hasResigned(req.Term) {
		return ErrDeposed
	}
	err := t.NetworkTransport.AppendEntries(id, t.dialTarget(id, addr), req, resp)
	t.reachability.record(id, err)
	return err
}

// prepare checks that req may still be sent, and corrects its commit index. Call it after the
// entries and the commit index of req were read.
func (t *Transport) prepare(req *raft.AppendEntriesRequest) error {
	if err := t.checkTerm(req.Term); err != nil {
		return err
	}
	// The leader writes entries in the background, but raft counts them as stored immediately (see
	// logstore/parallel.go). So cap the commit index at the last entry that is really on disk.
	req.LeaderCommitIndex = t.log.CapToDurable(req.LeaderCommitIndex)
	capCommitIndex(req)
	return nil
}

// checkTerm returns an error if this member must send no more appends of term.
func (t *Transport) checkTerm(term uint64) error {
	switch {
	case t.hasResigned(term):
		return ErrDeposed
	case !t.isCurrentTerm(term):
		return ErrTermOver
	}
	return nil
}

func (t *Transport) hasResigned(term uint64) bool { return term > 0 && term <= t.resignedTerm.Load() }

// appendCall is an AppendEntries request in flight, other than a heartbeat.
type appendCall struct {
	id      raft.ServerID
	req     *raft.AppendEntriesRequest
	message Message
	// committed is the leader's commit index, before prepare has capped it for the follower.
	committed uint64
	responded func(error)
}

func (t *Transport) beginCall(id raft.ServerID, req *raft.AppendEntriesRequest) *appendCall {
	return &appendCall{
		id: id, req: req, message: t.progress.begin(id, req), committed: t.log.CapToDurable(req.LeaderCommitIndex),
		responded: t.progress.expectResponse(id, req.Term),
	}
}

// endCall records the outcome of call.
func (t *Transport) endCall(call *appendCall, resp *raft.AppendEntriesResponse, err error) {
	stored := err == nil && resp.Success
	call.responded(err)
	t.reachability.record(call.id, err)
	t.progress.end(call.id, call.message, stored)
	if stored {
		t.log.Pins().AdvancePin(call.id, call.req.PrevLogEntry+uint64(len(call.req.Entries)), call.committed)
	}
}

// InstallSnapshot streams a snapshot to member id. It pins the log entries after the snapshot, so
// that the member can catch up afterwards.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	held := t.log.Pins().BeginTransfer(id, req.LastLogIndex)
	responded := t.progress.expectResponse(id, req.Term)
	err := t.NetworkTransport.InstallSnapshot(id, t.dialTarget(id, addr), req, resp, t.pacer.throttleSnapshot(id, req.Term, data))
	responded(err)
	t.log.Pins().EndTransfer(id, held, err == nil && resp.Success)
	return err
}

// Close closes the transport and unblocks all calls that wait for other members.
func (t *Transport) Close() error {
	t.reachability.close()
	err := t.NetworkTransport.Close()
	t.inboxWG.Wait()
	return err
}

// SetHeartbeatHandler does nothing, so raft's main goroutine handles heartbeats.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// RequestPreVote asks member id whether it would vote for this member. It fails locally if the disk
// is full, because this member could not lead and would only block other candidates.
func (t *Transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.log.CheckWritable(); err != nil {
		return err
	}
	if t.Defers != nil && t.Defers() {
		return nil // the empty resp counts as a rejected pre-vote
	}
	began := time.Now()
	err := retryOnStaleConn(func() error { return t.NetworkTransport.RequestPreVote(id, t.dialTarget(id, addr), req, resp) })
	if responded := t.onPreVote.Load(); responded != nil && err == nil {
		(*responded)(id, time.Since(began))
	}
	return err
}

// RequestVote asks another member for its vote.
func (t *Transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.log.CheckWritable(); err != nil {
		return err
	}
	began := time.Now()
	err := retryOnStaleConn(func() error { return t.NetworkTransport.RequestVote(id, t.dialTarget(id, addr), req, resp) })
	if voted := t.onVote.Load(); voted != nil && err == nil {
		(*voted)(time.Since(began))
	}
	return err
}

// maxPooledConns is the number of idle connections that raft pools per member.
const maxPooledConns = 3

// retryOnStaleConn calls request, and retries if it fails on a closed connection. Pooled
// connections go stale when a member restarts, and a vote request lost that way would cost a whole
// election timeout.
func retryOnStaleConn(request func() error) error {
	err := request()
	for range maxPooledConns {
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
	limit := t.TimeoutNowLimit
	if t.RoundTrip != nil {
		limit += 2 * t.RoundTrip(id)
	}
	responded := make(chan error, 1)
	t.detachedCalls.Go(func() { responded <- t.NetworkTransport.TimeoutNow(id, t.dialTarget(id, addr), req, resp) })
	select {
	case err := <-responded:
		return err
	case <-time.After(limit):
		return fmt.Errorf("member %s has not answered for %s", id, limit)
	}
}

// SetTerm sets the function that returns the current term of raft.
func (t *Transport) SetTerm(term func() uint64) { t.term.Store(&term) }

// SetRPCValidator sets a validator that runs on each incoming RPC before raft sees it. An error
// rejects the RPC. Call SetRPCValidator before raft starts.
func (t *Transport) SetRPCValidator(check func(raft.RPC) error) { t.inbox.check.Store(&check) }

// SetVoteLatencyObserver sets the callback that receives the latency of each completed vote
// request.
func (t *Transport) SetVoteLatencyObserver(voted func(time.Duration)) { t.onVote.Store(&voted) }

// SetPreVoteObserver sets the callback that is called for each response to a pre-vote.
func (t *Transport) SetPreVoteObserver(responded func(from raft.ServerID, took time.Duration)) {
	t.onPreVote.Store(&responded)
}

// SetMembers sets the membership callbacks. The first reports whether this member still replicates
// to id in term, and the second whether a member is a non-voter.
func (t *Transport) SetMembers(replicatesTo func(id raft.ServerID, term uint64) bool, nonvoter func(raft.ServerID) bool) {
	t.reachability.setReplicatesToFunc(replicatesTo)
	t.pacer.setIsNonvoterFunc(nonvoter)
}

// Progress returns the replication progress and latency of member id.
func (t *Transport) Progress(id raft.ServerID) Progress { return t.progress.progressOf(id) }

// UnblockSenders unblocks all calls that wait for unreachable members, so that raft can shut down.
func (t *Transport) UnblockSenders() { t.reachability.close() }

// Wait waits for the goroutines of requests that raft has abandoned.
func (t *Transport) Wait() { t.detachedCalls.Wait() }
