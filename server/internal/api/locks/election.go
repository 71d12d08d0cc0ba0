package locks

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// ElectionService implements the Election gRPC service on top of package lock.
type ElectionService struct {
	metasrvpb.UnimplementedElectionServer
	*WaitQueues
}

// NewElectionService returns the Election service.
func NewElectionService(claims *WaitQueues) *ElectionService {
	return &ElectionService{WaitQueues: claims}
}

func (s *ElectionService) Campaign(ctx context.Context, req *metasrvpb.CampaignRequest) (*metasrvpb.CampaignResponse, error) {
	if err := lock.ValidateName(req.GetName()); err != nil {
		return nil, err
	}
	if req.GetHolder() == 0 {
		return nil, metasrv.InvalidArgument("holder", "is 0: a candidate is a holder, made by Lock.OpenHolder")
	}
	if err := s.checkHolderPermission(ctx, req.GetHolder(), holderActionClaim); err != nil {
		return nil, err
	}
	if err := s.awaitQueueSpace(ctx, electionKind, req.GetName(), req.GetHolder(), req.GetValue()); err != nil {
		return nil, err
	}
	var result storagepb.ClaimResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CLAIM, &storagepb.Claim{
		Kind: electionKind, Name: req.GetName(), Holder: req.GetHolder(), Value: req.GetValue(),
	}, &result)
	if err != nil {
		return nil, err
	}
	claim := result.GetClaim()
	if result.GetAhead() > 0 {
		wait := queueWaiter{WaitQueues: s.WaitQueues, kind: electionKind, name: req.GetName(), holder: req.GetHolder(), shutdownCtx: s.member.Shutdown().Closing}
		if claim, err = wait.awaitAcquired(ctx); err != nil {
			return nil, err
		}
		h = member.NewResponseHeader(s.member.View())
	}
	return &metasrvpb.CampaignResponse{Header: h, Elected: toElectedCandidate(s.member.View(), claim)}, nil
}

func (s *ElectionService) Proclaim(ctx context.Context, req *metasrvpb.ProclaimRequest) (*metasrvpb.ProclaimResponse, error) {
	if err := s.checkHolderPermission(ctx, req.GetHolder(), holderActionUse); err != nil {
		return nil, err
	}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_PROCLAIM, &storagepb.Proclaim{
		Kind: electionKind, Name: req.GetName(), Holder: req.GetHolder(), FencingToken: req.GetFencingToken(), Value: req.GetValue(),
	}, &storagepb.ClaimResult{})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ProclaimResponse{Header: h}, nil
}

func (s *ElectionService) Resign(ctx context.Context, req *metasrvpb.ResignRequest) (*metasrvpb.ResignResponse, error) {
	h, err := s.releaseClaim(ctx, req.GetHeader(), &storagepb.Withdraw{Kind: electionKind, Name: req.GetName(), Holder: req.GetHolder()})
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ResignResponse{Header: h}, nil
}

func (s *ElectionService) Leader(ctx context.Context, req *metasrvpb.LeaderRequest) (*metasrvpb.LeaderResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	if err := lock.ValidateName(req.GetName()); err != nil {
		return nil, err
	}
	e, err := findElectedCandidate(view, req.GetName())
	if err != nil {
		return nil, err
	}
	return &metasrvpb.LeaderResponse{Header: view.Header(), Elected: e}, nil
}

func (s *ElectionService) Observe(req *metasrvpb.LeaderRequest, stream grpc.ServerStreamingServer[metasrvpb.LeaderResponse]) error {
	if err := lock.ValidateName(req.GetName()); err != nil {
		return err
	}
	ctx := stream.Context()
	if _, err := s.member.AwaitRevision(ctx, req.GetHeader().GetMinRevision()); err != nil {
		return err
	}
	view := s.member.View()
	changes := s.hub.WatchKeys(view, affectsElectedCandidate, lock.Key(electionKind, req.GetName()))
	defer changes.Close()
	contact := time.NewTicker(watch.ProgressInterval)
	defer contact.Stop()
	var last *metasrvpb.ElectedCandidate
	for begun := false; ; view = s.member.View() {
		e, err := findElectedCandidate(view, req.GetName())
		if err != nil {
			return err
		}
		if !begun || !proto.Equal(e, last) {
			if err := stream.Send(&metasrvpb.LeaderResponse{Header: member.NewResponseHeader(view), Elected: e}); err != nil {
				return err
			}
			begun, last = true, e
		}
		if err := s.awaitLeaderChange(ctx, changes, contact.C); err != nil {
			return err
		}
	}
}

// awaitLeaderChange waits until the elected candidate changes. On each tick, it checks that this
// member still receives updates from the metasrv leader, and returns ErrNotReady otherwise.
func (s *ElectionService) awaitLeaderChange(ctx context.Context, changes *watch.KeyWatcher, contact <-chan time.Time) error {
	for {
		changed, err := changes.Next(ctx, contact)
		if err != nil || changed {
			return err
		}
		if err := s.member.CheckUpToDate(ctx); err != nil {
			return err
		}
	}
}

// affectsElectedCandidate reports whether a change affects the elected candidate or its value.
func affectsElectedCandidate(c *state.Change) bool { return !lock.IsOwnerUnchanged(c) }

// findElectedCandidate returns the elected candidate, or nil if there is none.
func findElectedCandidate(view state.View, name []byte) (*metasrvpb.ElectedCandidate, error) {
	claims, err := lock.Claims(view, electionKind, name)
	if err != nil || len(claims) == 0 {
		return nil, err
	}
	return toElectedCandidate(view, claims[0]), nil
}

func toElectedCandidate(view state.View, claim *storagepb.ClaimRecord) *metasrvpb.ElectedCandidate {
	e := &metasrvpb.ElectedCandidate{Holder: claim.GetHolder(), FencingToken: claim.GetFencingToken(), Value: claim.GetValue()}
	if holder, err := lock.Holder(view, claim.GetHolder()); err == nil {
		e.HolderName = holder.GetName()
	} else if !errors.Is(err, metasrv.ErrHolderNotFound) {
		e.HolderName = err.Error()
	}
	return e
}
