package transport

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A request that raft does not take in time is refused once its sender has given up. Later requests
// are still served, also after a snapshot, which is read to its end.
func TestRequestsThatWaitAreRefused(t *testing.T) { synctest.Test(t, requestsThatWait) }

func requestsThatWait(t *testing.T) {
	const timeout = 200 * time.Millisecond
	a, b := testTransports(t, timeout)
	state := strings.Repeat("x", 1<<20)
	refused := make(chan error, 2)
	go func() {
		refused <- a.NetworkTransport.AppendEntries("b", peernet.Target("b", "b:1"), &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
	}()
	go func() {
		req := &raft.InstallSnapshotRequest{Size: int64(len(state))}
		refused <- a.NetworkTransport.InstallSnapshot("b", peernet.Target("b", "b:1"), req, &raft.InstallSnapshotResponse{}, strings.NewReader(state))
	}()
	for range 2 {
		if err := <-refused; err == nil || !strings.Contains(err.Error(), "i/o timeout") {
			t.Errorf("a request was answered that raft has not taken (error: %v)", err)
		}
	}
	responded := make(chan error, 1)
	go func() {
		responded <- a.NetworkTransport.AppendEntries("b", peernet.Target("b", "b:1"), &raft.AppendEntriesRequest{Term: 2}, &raft.AppendEntriesResponse{})
	}()
	for {
		select {
		case rpc := <-b.Consumer():
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && req.Term == 2 {
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				if err := <-responded; err != nil {
					t.Error(err)
				}
				return
			}
			rpc.Respond(nil, errors.New("its sender has given up"))
		case err := <-responded:
			t.Fatalf("the answer is %v", err)
		}
	}
}

// countedZeros is a state of zeros. It counts the bytes that were read.
type countedZeros struct{ read atomic.Int64 }

func (z *countedZeros) Read(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	z.read.Add(int64(len(p)))
	clear(p)
	return len(p), nil
}

// A member that is busy for long does not read a large snapshot again and again only to drop it.
func TestBusyMemberReadsNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := testTransports(t, timeout)
		state, size := &countedZeros{}, int64(256<<20)
		req := &raft.InstallSnapshotRequest{Size: size, LastLogIndex: 1}
		if err := a.NetworkTransport.InstallSnapshot("b", peernet.Target("b", "b:1"), req, &raft.InstallSnapshotResponse{}, io.LimitReader(state, size)); err == nil || !strings.Contains(err.Error(), "i/o timeout") {
			t.Errorf("a snapshot was taken that raft has not seen (error: %v)", err)
		}
		time.Sleep(time.Minute)
		if read := state.read.Load(); read > 8<<20 {
			t.Errorf("%d bytes were sent to a member that is busy", read)
		}
	})
}

// While raft is busy with a write, a member responds only to heartbeats of its current term.
// Requests with entries are for raft.
func TestHeartbeatsOfCurrentTermAreServed(t *testing.T) {
	in := &inbox{isCurrentTerm: func(term uint64) bool { return term == 2 }}
	for term := uint64(1); term <= 3; term++ {
		for _, entries := range [][]*raft.Log{nil, {{Index: 1, Term: term}}} {
			responses := make(chan raft.RPCResponse, 1)
			req := &raft.AppendEntriesRequest{Term: term, Entries: entries}
			responded := in.interceptHeartbeat(waitingRPC{rpc: raft.RPC{Command: req, RespChan: responses}})
			if want := term == 2 && entries == nil; responded != want || len(responses) == 1 != want {
				t.Errorf("term %d, %d entries: answered %t with %d answers, want %t", term, len(entries), responded, len(responses), want)
			}
			if !responded {
				continue
			}
			got := <-responses
			if response, is := got.Response.(*raft.AppendEntriesResponse); !is || got.Error != nil || !response.Success || response.Term != term {
				t.Errorf("the answer is %+v, %v", got.Response, got.Error)
			}
		}
	}
}
