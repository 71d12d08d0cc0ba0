package cluster

import (
	"context"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/groups"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s *Service) ListGroups(ctx context.Context, req *metasrvpb.ListGroupsRequest) (*metasrvpb.ListGroupsResponse, error) {
	after, err := respond.ParseNamePageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	resp := &metasrvpb.ListGroupsResponse{Header: view.Header()}
	rest := seq.Filter(heartbeat.Groups(view), func(g *storagepb.GroupRecord) bool { return g.Name > after })
	resp.NextPageToken, err = respond.Paginate(page, resp, rest,
		func(g *storagepb.GroupRecord) error {
			info, err := s.monitor.GroupInfo(view, g)
			if err != nil {
				return err
			}
			return page.Add(info)
		},
		func(g *storagepb.GroupRecord) string { return respond.NamePageToken(g.Name) })
	return resp, err
}

// ElectGroupWriter changes the writer (primary) of a datanode group. It may return before the new
// writer is active. The change completes in the background, even across a metasrv leader change.
func (s *Service) ElectGroupWriter(
	ctx context.Context, req *metasrvpb.ElectGroupWriterRequest,
) (*metasrvpb.ElectGroupWriterResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	view, err := s.member.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	g, err := groups.ChangeWriter(ctx, t.Term, view, req, func(ctx context.Context, change *storagepb.ChangeGroup) (*storagepb.GroupRecord, error) {
		var result storagepb.ChangeGroupResult
		_, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, change, &result)
		return result.GetGroup(), err
	})
	if err != nil {
		return nil, err
	}
	view = s.member.View()
	info, err := s.monitor.GroupInfo(view, g)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ElectGroupWriterResponse{Header: member.NewResponseHeader(view), Group: info}, nil
}
