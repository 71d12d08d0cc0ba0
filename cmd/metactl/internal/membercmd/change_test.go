package membercmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const successorID = "m1-5f3a09c2"

// replacedMemberStub is a cluster in which successorID has replaced m1.
type replacedMemberStub struct {
	metasrvpb.UnimplementedClusterServer
	metasrvpb.UnimplementedMaintenanceServer
}

func (replacedMemberStub) ListMembers(context.Context, *metasrvpb.ListMembersRequest) (*metasrvpb.ListMembersResponse, error) {
	return &metasrvpb.ListMembersResponse{Members: []*metasrvpb.Member{{Id: successorID}}}, nil
}

func (replacedMemberStub) RemoveMember(context.Context, *metasrvpb.RemoveMemberRequest) (*metasrvpb.RemoveMemberResponse, error) {
	return &metasrvpb.RemoveMemberResponse{}, nil
}

func TestRemovalByNameSparesTheSuccessor(t *testing.T) {
	out, warning, code := metactl.TryAgainst(t, func(s *grpc.Server) {
		metasrvpb.RegisterClusterServer(s, replacedMemberStub{})
		metasrvpb.RegisterMaintenanceServer(s, replacedMemberStub{})
	}, "member", "remove", "m1", "--yes")
	if code != 0 || strings.Contains(out, successorID) || !strings.Contains(warning, "metactl member remove "+successorID) {
		t.Errorf("exit code %d: %s%s", code, out, warning)
	}
}
