package server

import (
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// register registers a datanode with a new process.
func (m *testMemberServer) register(t *testing.T, id, nonce uint64) error {
	t.Helper()
	stream, err := metasrvpb.NewHeartbeatClient(m.conn).Heartbeat(t.Context())
	if err != nil {
		return err
	}
	if err := stream.Send(&metasrvpb.HeartbeatRequest{
		Peer: &metasrvpb.Peer{Id: id, Addr: "127.0.0.1:1"}, Sequence: 1, FullReport: true,
		Node: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: nonce},
	}); err != nil {
		return err
	}
	_, err = stream.Recv()
	return err
}

// A datanode restarts while writes are refused. It must be able to come back, because failover
// would otherwise take its regions. New nodes must wait.
func TestRegisteredNodeComesBackWhileWritesAreRefused(t *testing.T) {
	m := startLeader(t)
	node := m.addDatanode(t, 1)
	if err := node.stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	m.refuseClients(metasrv.ErrDiskFull)
	if err := m.register(t, 1, 77); err != nil {
		t.Errorf("a datanode that has restarted is refused: %v", err)
	}
	if got := refusalOf(m.register(t, 2, 78)).Reason; got != metasrv.ErrDiskFull.Reason {
		t.Errorf("a new datanode is served with %q", got)
	}
}
