package server

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestAssignedNodeIDFitsTheCredential(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	m.createToken(t, "shared", auth.Datanode, 0)
	m.createToken(t, "bound", auth.Datanode, 7)
	m.createToken(t, "web", auth.Frontend, 0)
	for _, c := range []struct {
		token string
		role  metasrvpb.NodeRole
		want  uint64
		code  codes.Code
	}{
		{token: "shared", role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, want: 10_001},
		{token: "bound", role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, want: 7},
		{token: "web", role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND, want: 10_002},
		{token: "web", role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, code: codes.PermissionDenied},
		{token: "bound", role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND, code: codes.PermissionDenied},
		{token: "web", code: codes.InvalidArgument},
	} {
		resp, err := metasrvpb.NewHeartbeatClient(m.conn).AssignNodeId(with(t, c.token), &metasrvpb.AssignNodeIdRequest{Role: c.role, Name: "pod"})
		if resp.GetNodeId() != c.want || status.Code(err) != c.code {
			t.Errorf("%+v: got %d, %v", c, resp.GetNodeId(), err)
		}
	}
}
