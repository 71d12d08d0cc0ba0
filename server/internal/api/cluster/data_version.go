package cluster

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/cohorts"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// GetDataVersions returns the data version of each cohort, and what keeps it from rising.
func (s *Service) GetDataVersions(ctx context.Context, req *metasrvpb.GetDataVersionsRequest) (*metasrvpb.GetDataVersionsResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	nodes, err := observed.Nodes(view, s.member.HeartbeatTracker(), time.Now())
	if err != nil {
		return nil, err
	}
	counts, err := s.member.ReplicaCounter().At(ctx, view)
	if err != nil {
		return nil, err
	}
	list, err := cohorts.List(view, nodes, counts)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.GetDataVersionsResponse{Header: view.Header(), Cohorts: list, Paused: cohorts.PauseReason(view)}, nil
}

// HoldDataVersion keeps the data version of a cohort from rising above a version.
func (s *Service) HoldDataVersion(ctx context.Context, req *metasrvpb.HoldDataVersionRequest) (*metasrvpb.HoldDataVersionResponse, error) {
	command := &storagepb.HoldDataVersion{SharedStoreId: req.GetSharedStoreId(), Program: req.GetProgram(), DataVersion: req.GetDataVersion()}
	result := &storagepb.HoldDataVersionResult{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_HOLD_DATA_VERSION, command, result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.HoldDataVersionResponse{Header: h, HeldAt: result.HeldAt}, nil
}

// ReleaseDataVersion removes the hold of a cohort, if it has one.
func (s *Service) ReleaseDataVersion(ctx context.Context, req *metasrvpb.ReleaseDataVersionRequest) (*metasrvpb.ReleaseDataVersionResponse, error) {
	command := &storagepb.HoldDataVersion{SharedStoreId: req.GetSharedStoreId(), Program: req.GetProgram(), Release: true}
	result := &storagepb.HoldDataVersionResult{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_HOLD_DATA_VERSION, command, result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ReleaseDataVersionResponse{Header: h, Released: result.PreviousHeldAt != 0}, nil
}
