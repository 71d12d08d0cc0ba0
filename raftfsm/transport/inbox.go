package transport

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// inbox validates incoming RPCs and queues them for raft's main goroutine.
//
// It rejects a queued RPC once the sender has timed out, whereas raft v1.7.3 would keep the RPC
// forever. While raft waits for disk space, the sender's retries would pile up with their buffers,
// and exhaust the connection limit.
//
// The inbox also responds to heartbeats while raft's main goroutine is writing entries. Otherwise a
// write slower than the election timeout could make the leader step down. Responding is safe,
// because the term and vote can't change during the write.
type inbox struct {
	// incoming delivers RPCs from the network. toRaft passes them on to raft.
	incoming <-chan raft.RPC
	toRaft   chan raft.RPC
	// timeout is the sender's timeout for all RPCs except InstallSnapshot.
	timeout time.Duration
	closed  <-chan struct{}
	// log is this member's raft log. isPastTerm reports whether term is older than the current
	// term.
	log        *logstore.Store
	isPastTerm func(term uint64) bool
	// isCurrentTerm reports whether term is this member's current term.
	isCurrentTerm func(term uint64) bool
	// check is the request validator set by Transport.SetRPCValidator, or nil.
	check atomic.Pointer[func(raft.RPC) error]
	// responders counts the goroutines that respond to requests to install a snapshot.
	responders *sync.WaitGroup
}

// errBusy is the response to an RPC that timed out while queued for raft.
var errBusy = errors.New("this member is busy, because its disk is slow or full")

// waitingRPC is an incoming RPC that is queued for raft.
type waitingRPC struct {
	rpc raft.RPC
	// deadline is when the sender gives up.
	deadline time.Time
}

// run passes incoming RPCs to raft in arrival order, until the transport closes.
func (in *inbox) run() {
	var waiting []waitingRPC
	for {
		if in.log.IsRaftBlockedOnWrite() {
			waiting = slices.DeleteFunc(waiting, in.interceptHeartbeat)
		}
		var (
			out     chan<- raft.RPC
			next    raft.RPC
			soonest int
			expired <-chan time.Time
			timer   *time.Timer
		)
		if len(waiting) > 0 {
			out, next = in.toRaft, waiting[0].rpc
			for i := range waiting {
				if waiting[i].deadline.Before(waiting[soonest].deadline) {
					soonest = i
				}
			}
			timer = time.NewTimer(time.Until(waiting[soonest].deadline))
			expired = timer.C
		}
		select {
		case rpc := <-in.incoming:
			if !in.intercept(rpc) {
				waiting = append(waiting, waitingRPC{rpc, time.Now().Add(in.timeoutFor(rpc))})
			}
		case out <- next:
			waiting = slices.Delete(waiting, 0, 1)
		case <-in.log.RaftBlockedEvents():
		case <-expired:
			in.respond(waiting[soonest].rpc, nil, errBusy)
			waiting = slices.Delete(waiting, soonest, soonest+1)
		case <-in.closed:
			return
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// timeoutFor returns how long rpc may stay queued, based on the sender's timeout.
func (in *inbox) timeoutFor(rpc raft.RPC) time.Duration {
	if rpc.Reader != nil {
		return in.timeout + peernet.SnapshotInstallTimeout
	}
	if _, is := rpc.Command.(*raft.TimeoutNowRequest); is {
		return min(in.timeout, maxTimeoutNowAge)
	}
	return in.timeout
}

// maxTimeoutNowAge is how long a TimeoutNow request may stay queued. An older request belongs to an
// abandoned leadership transfer, and would only cause a needless election.
const maxTimeoutNowAge = time.Second

// intercept validates and corrects rpc. If rpc is invalid or redundant, intercept responds in place
// of raft and returns true.
func (in *inbox) intercept(rpc raft.RPC) bool {
	err := checkAppendEntries(rpc)
	if check := in.check.Load(); check != nil && err == nil {
		err = (*check)(rpc)
	}
	if err != nil {
		in.respond(rpc, nil, err)
		return true
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		skipLogMatchIfCompacted(in.log, req)
	case *raft.InstallSnapshotRequest:
		if !in.isPastTerm(req.Term) && isSnapshotRedundant(in.log, req) {
			in.respond(rpc, &raft.InstallSnapshotResponse{Term: req.Term, Success: true}, nil)
			return true
		}
	}
	return false
}

// interceptHeartbeat responds to a heartbeat of the current term while raft is busy with a write.
// It returns false for other requests.
func (in *inbox) interceptHeartbeat(w waitingRPC) bool {
	req, is := w.rpc.Command.(*raft.AppendEntriesRequest)
	if !is || !isHeartbeat(req) || !in.isCurrentTerm(req.Term) {
		return false
	}
	header := raft.RPCHeader{ProtocolVersion: req.ProtocolVersion}
	in.respond(w.rpc, &raft.AppendEntriesResponse{RPCHeader: header, Term: req.Term, Success: true}, nil)
	return true
}

// respond sends the response to a request in place of raft.
func (in *inbox) respond(rpc raft.RPC, response any, err error) {
	if rpc.Reader == nil {
		rpc.Respond(response, err)
		return
	}
	// Drain the snapshot data, because the next request on this connection comes after it. If the
	// snapshot is rejected, wait first, which slows down the sender's retries. If the request has
	// expired in the queue, the sender times out meanwhile, and doesn't transfer the rest.
	in.responders.Go(func() {
		if err != nil {
			select {
			case <-time.After(peernet.SendStallTimeout):
			case <-in.closed:
			}
		}
		_, _ = io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(response, err)
	})
}
