package server

import (
	"context"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
)

// renewHolder renews a holder of locks and candidacies. If the log refuses the renewal, the loop of
// package scheduler/locks decides whether it counts.
func (s *services) renewHolder(
	ctx context.Context, h *metasrvpb.RequestHeader, holder uint64,
) (*metasrvpb.ResponseHeader, *storagepb.HolderRecord, error) {
	var result storagepb.HolderResult
	header, refusal := s.member.Execute(ctx, h, storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: holder}, &result)
	t := s.member.Term()
	if refusal == nil || t == nil {
		return header, result.GetRecord(), refusal
	}
	view, record, err := t.Locks.Renew(ctx, s.member, holder, refusal)
	if err != nil {
		return nil, nil, err
	}
	return member.HeaderAt(view), record, nil
}
