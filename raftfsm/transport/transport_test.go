package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// testTransports returns two transports that reach each other.
func testTransports(t *testing.T, timeout time.Duration) (a, b *Transport) {
	t.Helper()
	network := &memnet.Net{}
	open := func(addr string) *Transport {
		listener, err := network.Host(addr).Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		m := peernet.NewMux(network.Host(addr), listener, addr, nil, everyMember(addr))
		log, err := logstore.Open(t.TempDir(), logstore.Config{Kind: logstore.Bolt, Fail: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = log.Close() })
		log.SetPins(logstore.NewPins(1, nil, nil))
		log.SetIsLeaderFunc(func() bool { return true })
		trans := New(m, timeout, log, hclog.NewNullLogger())
		t.Cleanup(func() {
			trans.CloseStreams()
			_ = trans.Close()
			_ = m.Close()
		})
		return trans
	}
	return open("a:1"), open("b:1")
}

// hashicorp/raft#695: raft's main goroutine handles heartbeats, in the order of all requests.
func TestHeartbeatsTakeNoShortcut(t *testing.T) {
	a, b := testTransports(t, time.Second)
	shortcut := false
	b.SetHeartbeatHandler(func(rpc raft.RPC) {
		shortcut = true
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	})
	done := make(chan error, 1)
	go func() {
		heartbeat := &raft.AppendEntriesRequest{Term: 1, RPCHeader: raft.RPCHeader{Addr: []byte("a:1")}}
		done <- a.AppendEntries("b", "b:1", heartbeat, &raft.AppendEntriesResponse{})
	}()
	select {
	case rpc := <-b.Consumer():
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		<-done
	case <-done:
	}
	if shortcut {
		t.Error("a heartbeat was handled beside raft's main goroutine")
	}
}

// everyMember returns a gate that admits every member.
func everyMember(addr string) peernet.HandshakeHooks {
	return peernet.HandshakeHooks{Greet: func(string) peernet.Handshake { return peernet.Handshake{Addr: addr} }, Admit: func(peernet.Handshake) error { return nil }}
}
