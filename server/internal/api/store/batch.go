package store

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (s *Service) BatchGet(ctx context.Context, req *metasrvpb.BatchGetRequest) (*metasrvpb.BatchGetResponse, error) {
	if err := kv.ValidateKeys(req.GetKeys()); err != nil {
		return nil, err
	}
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, 0)
	defer page.Close()
	resp, size := &metasrvpb.BatchGetResponse{Header: view.Header()}, 0
	for _, key := range req.GetKeys() {
		pair, err := kv.Get(view, key)
		if err != nil {
			return nil, err
		}
		if pair == nil {
			continue
		}
		if size += len(pair.Key) + len(pair.Value); size > respond.MaxRangeBytes {
			return nil, metasrv.ErrTooLarge.With("the pairs have more than the %d bytes that one response can have; ask for fewer keys", respond.MaxRangeBytes)
		}
		if err := page.Add(toKeyValue(pair)); err != nil {
			return nil, err
		}
	}
	page.AttachTo(resp)
	return resp, nil
}

func (s *Service) BatchPut(ctx context.Context, req *metasrvpb.BatchPutRequest) (*metasrvpb.BatchPutResponse, error) {
	command := &storagepb.BatchPut{PrevKv: req.GetPrevKv(), Holder: req.GetHolder(), Pairs: seq.Map(req.GetKvs(), func(p *metasrvpb.KeyValue) *storagepb.KvPair {
		return &storagepb.KvPair{Key: p.GetKey(), Value: p.GetValue()}
	})}
	if err := kv.ValidateBatchPut(command); err != nil {
		return nil, err
	}
	var result storagepb.KvResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_BATCH_PUT, command, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.BatchPutResponse{Header: h, PrevKvs: storedToKeyValues(result.GetPrev())}, nil
}

func (s *Service) BatchDelete(ctx context.Context, req *metasrvpb.BatchDeleteRequest) (*metasrvpb.BatchDeleteResponse, error) {
	if err := kv.ValidateKeys(req.GetKeys()); err != nil {
		return nil, err
	}
	var result storagepb.KvResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_BATCH_DELETE,
		&storagepb.BatchDelete{Keys: req.GetKeys(), PrevKv: req.GetPrevKv()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.BatchDeleteResponse{Header: h, PrevKvs: storedToKeyValues(result.GetPrev())}, nil
}

func (s *Service) MoveValue(ctx context.Context, req *metasrvpb.MoveValueRequest) (*metasrvpb.MoveValueResponse, error) {
	command := &storagepb.MoveValue{FromKey: req.GetFromKey(), ToKey: req.GetToKey()}
	if err := kv.ValidateMove(command); err != nil {
		return nil, err
	}
	var result storagepb.KvResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, command, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.MoveValueResponse{Header: h, Kv: firstPair(result.GetPrev())}, nil
}
