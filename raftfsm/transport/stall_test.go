package transport

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// timeout is how long a member may take to store a message.
const timeout = 10 * time.Second

// The sender of a snapshot gives up if the receiver stops reading, or does not respond.
func TestSenderOfASnapshotGivesUp(t *testing.T) {
	for _, tt := range []struct {
		name  string
		reads bool
		size  int64
		limit time.Duration
	}{
		{"nothing is read", false, 160 << 20, peernet.SendStallTimeout + peernet.SnapshotInstallTimeout},
		{"a small one is not answered", true, 1 << 20, timeout + peernet.SnapshotInstallTimeout},
		{"a large one is not answered", true, 160 << 20, 4*timeout + peernet.SnapshotInstallTimeout},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := testTransports(t, timeout)
				go func() {
					rpc := <-b.Consumer()
					if tt.reads {
						_, _ = io.Copy(io.Discard, rpc.Reader)
					}
				}()
				began := time.Now()
				req := &raft.InstallSnapshotRequest{Size: tt.size}
				err := a.InstallSnapshot("b", "b:1", req, &raft.InstallSnapshotResponse{}, struct{ io.Reader }{bytes.NewReader(make([]byte, tt.size))})
				if err == nil || !strings.Contains(err.Error(), "timeout") {
					t.Errorf("it ended with %v", err)
				}
				if took := time.Since(began); took != tt.limit {
					t.Errorf("it gave up after %s, want %s", took, tt.limit)
				}
			})
		})
	}
}

// A transfer has no overall deadline, so a slow receiver doesn't make it start over.
func TestSlowReceiverGetsTheWholeSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 64 << 20
		a, b := testTransports(t, timeout)
		go func() {
			rpc := <-b.Consumer()
			for range size >> 20 {
				if _, err := io.CopyN(io.Discard, rpc.Reader, 1<<20); err != nil {
					t.Error(err)
				}
				time.Sleep(timeout)
			}
			rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
		}()
		var resp raft.InstallSnapshotResponse
		err := a.InstallSnapshot("b", "b:1", &raft.InstallSnapshotRequest{Size: size}, &resp, io.LimitReader(&countedZeros{}, size))
		if err != nil || !resp.Success {
			t.Errorf("success is %v: %v", resp.Success, err)
		}
	})
}

// Connections may be silent between requests, and while a request is handled.
func TestConnectionsWaitForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := testTransports(t, time.Second)
		go func() {
			for range 3 {
				rpc := <-b.Consumer()
				time.Sleep(time.Second / 2)
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			}
		}()
		for range 3 {
			if err := a.AppendEntries("b", "b:1", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
	})
}
