package peernet

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// startMux opens a port on loopback that responds to the peer protocol. It sends back what raft
// sends.
func startMux(t *testing.T, network Network) (m *Mux, addr string) {
	t.Helper()
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr = listener.Addr().String()
	m = NewMux(network, listener, addr, func(c net.Conn) {
		Serve(t.Context(), c, func(context.Context, *peerpb.Request) *peerpb.Response { return &peerpb.Response{} })
	}, openGate(addr))
	served := make(chan struct{})
	go func() {
		defer close(served)
		for {
			conn, err := m.Accept()
			if err != nil {
				return
			}
			_, _ = io.CopyN(conn, conn, 4)
		}
	}()
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
		<-served
	})
	return m, addr
}

// talk uses both protocols between two members.
func talk(t *testing.T, m *Mux, addr string) (peerErr, raftErr error) {
	peers := NewClient(m.DialPeer, time.Minute)
	defer peers.Close()
	_, peerErr = peers.Call(t.Context(), addr, &peerpb.Request{})
	conn, err := m.Dial(Target("b", raft.ServerAddress(addr)), time.Minute)
	if err != nil {
		return peerErr, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write([]byte("ping")); err != nil {
		return peerErr, err
	}
	_, err = io.ReadFull(conn, make([]byte, 4))
	return peerErr, err
}

// Members talk if both encrypt, or if one of them allows plaintext. Otherwise the error says which
// side lacks TLS.
func TestMembersWithAndWithoutTLS(t *testing.T) {
	ca := certstest.New(t)
	encrypted := func(files certs.Files, both bool) Network {
		return &TLS{Network: TCP{}, Certs: certstest.Open(t, files), AllowPlaintext: both, Logger: slog.New(slog.DiscardHandler)}
	}
	member := ca.Member("m1")
	for _, test := range []struct {
		name     string
		from, to Network
		want     string
	}{
		{"both", encrypted(member, false), encrypted(member, false), ""},
		{"switched to not yet", encrypted(member, true), TCP{}, ""},
		{"not yet to switched", TCP{}, encrypted(member, true), ""},
		{"switching to done", encrypted(member, true), encrypted(member, false), ""},
		{"done to switching", encrypted(member, false), encrypted(member, true), ""},
		{"the other has none", encrypted(member, false), TCP{}, "Start that member with --peer-cert-file"},
		{"this one has none", TCP{}, encrypted(member, false), "this member needs TLS: use --peer-cert-file"},
		{"a client is no member", encrypted(ca.Client("c", "admin"), false), encrypted(member, false), "bad certificate"},
		{"a datanode is no member", encrypted(ca.Node("dn", "datanode"), false), encrypted(member, false), "bad certificate"},
		{"a datanode in place of a member", encrypted(member, false), encrypted(ca.Node("dn", "datanode"), false), "needs the role member"},
		{"another CA", encrypted(certstest.New(t).Member("m1"), false), encrypted(member, false), "unknown authority"},
	} {
		t.Run(test.name, func(t *testing.T) {
			from, _ := startMux(t, test.from)
			_, addr := startMux(t, test.to)
			peerErr, raftErr := talk(t, from, addr)
			if test.want == "" {
				if peerErr != nil || raftErr != nil {
					t.Errorf("peer: %v; raft: %v", peerErr, raftErr)
				}
				return
			}
			if peerErr == nil || !strings.Contains(peerErr.Error(), test.want) || !IsTLSError(peerErr) {
				t.Errorf("peer: %v, want %q", peerErr, test.want)
			}
			// Raft may notice the closed connection before it has read the reason.
			closed := errors.Is(raftErr, io.EOF) || errors.Is(raftErr, syscall.ECONNRESET) || errors.Is(raftErr, syscall.EPIPE)
			told := raftErr != nil && strings.Contains(raftErr.Error(), test.want)
			if !told && !closed {
				t.Errorf("raft: %v, want %q or a closed connection", raftErr, test.want)
			}
		})
	}
}
