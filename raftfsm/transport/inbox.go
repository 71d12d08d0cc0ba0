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

// inbox holds the requests of other members until raft's main goroutine takes them. It checks
// each request. It refuses a request that has waited so long that the sender has given up.
//
// Raft v1.7.3 lets such requests wait forever. While its main goroutine waits for disk space, each
// retry of another member would keep one more connection and its buffers. In the stop this member
// would accept no connections.
//
// Raft's main goroutine also writes received entries to the disk. With a slow disk that can take
// longer than an election timeout. Meanwhile the inbox responds to the heartbeats of the metasrv
// leader, which would otherwise lose its leadership because its cluster is busy. The member can't
// change its term or its vote during the write, so the response is what raft would say.
type inbox struct {
	// from delivers the requests as they arrive. out passes them to raft.
	from <-chan raft.RPC
	out  chan raft.RPC
	// timeout is how long the sender of a request waits for the response, unless it sends a
	// snapshot.
	timeout time.Duration
	closed  <-chan struct{}
	// log is the log of this member. isOver reports whether this member has left a term.
	log    *logstore.Store
	isOver func(term uint64) bool
	// isCurrent reports whether this member is in a term.
	isCurrent func(term uint64) bool
	// check is the function of Transport.SetCheck, or nil.
	check atomic.Pointer[func(raft.RPC) error]
	// responders counts the goroutines that respond to requests to install a snapshot.
	responders *sync.WaitGroup
}

// errBusy is the response to a request that raft did not take in time.
var errBusy = errors.New("this member is busy, because its disk is slow or full")

// waitingRPC is a request that raft has not taken yet.
type waitingRPC struct {
	rpc raft.RPC
	// deadline is when the sender gives up.
	deadline time.Time
}

// run passes the requests to raft in the order of their arrival, until closed is closed.
func (in *inbox) run() {
	var waiting []waitingRPC
	for {
		if in.log.IsBlocking() {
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
			out, next = in.out, waiting[0].rpc
			for i := range waiting {
				if waiting[i].deadline.Before(waiting[soonest].deadline) {
					soonest = i
				}
			}
			timer = time.NewTimer(time.Until(waiting[soonest].deadline))
			expired = timer.C
		}
		select {
		case rpc := <-in.from:
			if !in.intercept(rpc) {
				waiting = append(waiting, waitingRPC{rpc, time.Now().Add(in.timeoutFor(rpc))})
			}
		case out <- next:
			waiting = slices.Delete(waiting, 0, 1)
		case <-in.log.Blocked():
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

// timeoutFor returns the shortest time that the sender of a request waits for the response.
func (in *inbox) timeoutFor(rpc raft.RPC) time.Duration {
	if rpc.Reader != nil {
		return in.timeout + peernet.InstallWait
	}
	if _, is := rpc.Command.(*raft.TimeoutNowRequest); is {
		return min(in.timeout, maxTimeoutNowAge)
	}
	return in.timeout
}

// maxTimeoutNowAge is how long a request to take over the leadership may wait. Its sender gives up
// the transfer earlier, and a late election would only disturb it.
const maxTimeoutNowAge = time.Second

// intercept corrects a request, or responds to it if raft must not get it. It returns true in the
// second case.
func (in *inbox) intercept(rpc raft.RPC) bool {
	err := checkAppend(rpc)
	if check := in.check.Load(); check != nil && err == nil {
		err = (*check)(rpc)
	}
	if err != nil {
		in.respond(rpc, nil, err)
		return true
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		skipAppliedPrev(in.log, req)
	case *raft.InstallSnapshotRequest:
		if !in.isOver(req.Term) && hasSnapshot(in.log, req) {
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
	if !is || !isHeartbeat(req) || !in.isCurrent(req.Term) {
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
	// The next request on this connection follows the snapshot, so all of the snapshot must be
	// read. Before a refusal, wait until the sender has given up. Otherwise it would send the rest
	// of a large state for nothing, and again at each retry.
	in.responders.Go(func() {
		if err != nil {
			select {
			case <-time.After(peernet.SendStall):
			case <-in.closed:
			}
		}
		_, _ = io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(response, err)
	})
}
