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

// incoming holds the requests of other members until raft's main goroutine takes them. It checks
// each request. It refuses a request that has waited so long that the sender has given up.
//
// Raft v1.7.3 lets such requests wait for ever. While its main goroutine waits for disk space, each
// retry of another member would keep one more connection and its buffers. In the end this member
// would accept no connections.
//
// Raft's main goroutine also writes received entries to the disk. With a slow disk that can take
// longer than an election timeout. Meanwhile incoming answers the heartbeats of the metasrv leader,
// which would otherwise lose its leadership because its cluster is busy. The member can't change
// its term or its vote during the write, so the answer is what raft would say.
type incoming struct {
	// from delivers the requests as they arrive. out passes them to raft.
	from <-chan raft.RPC
	out  chan raft.RPC
	// patience is how long the sender of a request waits for the answer, unless it sends a
	// snapshot.
	patience time.Duration
	closed   <-chan struct{}
	// log is the log of this member. isOver reports whether this member has left a term.
	log    *logstore.Store
	isOver func(term uint64) bool
	// isCurrent reports whether this member is in a term.
	isCurrent func(term uint64) bool
	// check is the function of Transport.SetCheck, or nil.
	check atomic.Pointer[func(raft.RPC) error]
	// answering counts the goroutines that answer requests to install a snapshot.
	answering *sync.WaitGroup
}

// errBusy is the answer to a request that raft did not take in time.
var errBusy = errors.New("this member is busy, because its disk is slow or full")

// waitingRPC is a request that raft has not taken yet.
type waitingRPC struct {
	rpc raft.RPC
	// by is when the sender gives up.
	by time.Time
}

// run passes the requests to raft in the order of their arrival, until closed is closed.
func (in *incoming) run() {
	var waiting []waitingRPC
	for {
		if in.log.IsBlocking() {
			waiting = slices.DeleteFunc(waiting, in.answeredHeartbeat)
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
				if waiting[i].by.Before(waiting[soonest].by) {
					soonest = i
				}
			}
			timer = time.NewTimer(time.Until(waiting[soonest].by))
			expired = timer.C
		}
		select {
		case rpc := <-in.from:
			if !in.answered(rpc) {
				waiting = append(waiting, waitingRPC{rpc, time.Now().Add(in.patienceFor(rpc))})
			}
		case out <- next:
			waiting = slices.Delete(waiting, 0, 1)
		case <-in.log.Blocked():
		case <-expired:
			in.answer(waiting[soonest].rpc, nil, errBusy)
			waiting = slices.Delete(waiting, soonest, soonest+1)
		case <-in.closed:
			return
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// patienceFor returns the shortest time that the sender of a request waits for the answer.
func (in *incoming) patienceFor(rpc raft.RPC) time.Duration {
	if rpc.Reader != nil {
		return in.patience + peernet.InstallWait
	}
	if _, is := rpc.Command.(*raft.TimeoutNowRequest); is {
		return min(in.patience, staleTransfer)
	}
	return in.patience
}

// staleTransfer is how long a request to take over the leadership may wait. Its sender leads on
// after less than that, and a late election would only disturb it.
const staleTransfer = time.Second

// answered corrects a request, or answers it if raft must not get it. It reports whether it has
// answered.
func (in *incoming) answered(rpc raft.RPC) bool {
	err := checkAppend(rpc)
	if check := in.check.Load(); check != nil && err == nil {
		err = (*check)(rpc)
	}
	if err != nil {
		in.answer(rpc, nil, err)
		return true
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		connectToState(in.log, req)
	case *raft.InstallSnapshotRequest:
		if !in.isOver(req.Term) && hasSnapshot(in.log, req) {
			in.answer(rpc, &raft.InstallSnapshotResponse{Term: req.Term, Success: true}, nil)
			return true
		}
	}
	return false
}

// answeredHeartbeat answers a heartbeat of the present term while raft is busy with a write. It
// returns false for other requests.
func (in *incoming) answeredHeartbeat(w waitingRPC) bool {
	req, is := w.rpc.Command.(*raft.AppendEntriesRequest)
	if !is || !isHeartbeat(req) || !in.isCurrent(req.Term) {
		return false
	}
	header := raft.RPCHeader{ProtocolVersion: req.ProtocolVersion}
	in.answer(w.rpc, &raft.AppendEntriesResponse{RPCHeader: header, Term: req.Term, Success: true}, nil)
	return true
}

// answer answers a request in place of raft.
func (in *incoming) answer(rpc raft.RPC, response any, err error) {
	if rpc.Reader == nil {
		rpc.Respond(response, err)
		return
	}
	// The next request on this connection follows the snapshot, so all of the snapshot must be
	// read. Before a refusal, wait until the sender has given up. Otherwise it would send the rest
	// of a large state for nothing, and again at each retry.
	in.answering.Go(func() {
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
