package store

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	AdmitWrite(h *metasrvpb.RequestHeader) error
	BeginScan(ctx context.Context, view *member.ReadView) (release func(), err error)
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	ReadState(ctx context.Context, h *metasrvpb.RequestHeader) (member.ReadView, error)
	Submit(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command proto.Message) (state.Result, error)
}

// Service implements the Store gRPC service on top of package kv.
type Service struct {
	metasrvpb.UnimplementedStoreServer
	member Backend
	budget *respond.MemoryBudget
	hub    *watch.Hub
}

// New returns the Store service.
func New(m Backend, budget *respond.MemoryBudget, hub *watch.Hub) *Service {
	return &Service{member: m, budget: budget, hub: hub}
}

func (s *Service) Range(ctx context.Context, req *metasrvpb.RangeRequest) (*metasrvpb.RangeResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	r := kv.Range{Key: req.GetKey(), End: req.GetRangeEnd()}
	if req.GetCountOnly() {
		if err := r.Validate(); err != nil {
			return nil, err
		}
		release, err := s.beginScanIfLarge(ctx, &view, r)
		if err != nil {
			return nil, err
		}
		defer release()
		return &metasrvpb.RangeResponse{Header: view.Header(), Count: kv.Count(view, r)}, nil
	}
	o := kv.Options{Limit: req.GetLimit(), KeysOnly: req.GetKeysOnly(), PageBytes: req.GetPageBytes(), MaxBytes: respond.MaxRangeBytes}
	if len(r.End) > 0 {
		return s.rangeResponse(ctx, view, r, o)
	}
	pairs, more, err := kv.Read(view, r, o)
	if err != nil {
		return nil, err
	}
	if len(pairs) > 0 && len(pairs[0].Value) > respond.ZeroCopyThresholdBytes { // large values count against the response budget
		return s.rangeResponse(ctx, view, r, o)
	}
	return &metasrvpb.RangeResponse{Header: view.Header(), Kvs: toKeyValues(pairs), More: more, Count: int64(len(pairs))}, nil
}

// ScanThresholdKeys is the number of keys above which a read is subject to the scan concurrency
// limit.
const ScanThresholdKeys = 1000

// beginScanIfLarge acquires a scan slot if ranges cover more than ScanThresholdKeys keys.
func (s *Service) beginScanIfLarge(ctx context.Context, view *member.ReadView, ranges ...kv.Range) (release func(), err error) {
	if !kv.HasMoreKeysThan(view, ScanThresholdKeys, ranges...) {
		return func() {}, nil
	}
	return s.member.BeginScan(ctx, view)
}

// rangeResponse builds the response for the key range r. It encodes each key-value pair
// immediately, because a small pair takes ten times more memory as a Go struct.
func (s *Service) rangeResponse(ctx context.Context, view member.ReadView, r kv.Range, o kv.Options) (*metasrvpb.RangeResponse, error) {
	page := s.budget.NewPage(ctx, 0)
	defer page.Close()
	page.TooLargeHint = "read it in pages: set limit, and go on behind the last key while there is more"
	pair := &metasrvpb.KeyValue{}
	more, err := kv.Each(view, r, o, func(p kv.Pair) error {
		if err := page.CheckContext(); err != nil {
			return err
		}
		pair.Key, pair.Value, pair.CreateRevision, pair.ModRevision, pair.Version = p.Key, p.Value, p.CreateRevision, p.ModRevision, p.Version
		pair.Holder = optionalHolder(p.Holder)
		return page.Add(pair)
	})
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.RangeResponse{Header: view.Header(), More: more, Count: int64(page.Count)}
	page.AttachTo(resp)
	return resp, nil
}

func (s *Service) Put(ctx context.Context, req *metasrvpb.PutRequest) (*metasrvpb.PutResponse, error) {
	if err := kv.ValidatePair(req.GetKey(), req.GetValue()); err != nil {
		return nil, err
	}
	command := &storagepb.Put{Key: req.GetKey(), Value: req.GetValue(), PrevKv: req.GetPrevKv(), Holder: req.GetHolder()}
	r, err := s.member.Submit(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_PUT, command)
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.PutResponse{Header: &metasrvpb.ResponseHeader{Revision: r.Revision}}
	if !req.GetPrevKv() {
		return resp, nil // without PrevKv the result is empty
	}
	var result storagepb.KvResult
	if err := r.Decode(&result); err != nil {
		return nil, metasrv.ErrInternal.With("result of a put: %v", err)
	}
	resp.PrevKv = firstPair(result.GetPrev())
	return resp, nil
}

func (s *Service) CompareAndPut(ctx context.Context, req *metasrvpb.CompareAndPutRequest) (*metasrvpb.CompareAndPutResponse, error) {
	if err := kv.ValidatePair(req.GetKey(), req.GetValue()); err != nil {
		return nil, err
	}
	var result storagepb.KvResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_COMPARE_AND_PUT,
		&storagepb.CompareAndPut{Key: req.GetKey(), Expect: req.GetExpect(), Value: req.GetValue(), Holder: req.GetHolder()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CompareAndPutResponse{Header: h, Success: result.GetSuccess(), PrevKv: firstPair(result.GetPrev())}, nil
}

func (s *Service) DeleteRange(ctx context.Context, req *metasrvpb.DeleteRangeRequest) (*metasrvpb.DeleteRangeResponse, error) {
	if err := (kv.Range{Key: req.GetKey(), End: req.GetRangeEnd()}).Validate(); err != nil {
		return nil, err
	}
	var result storagepb.KvResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE,
		&storagepb.DeleteRange{Key: req.GetKey(), RangeEnd: req.GetRangeEnd(), PrevKv: req.GetPrevKv()}, &result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.DeleteRangeResponse{Header: h, Deleted: result.GetDeleted(), PrevKvs: storedToKeyValues(result.GetPrev())}, nil
}

// toKeyValue converts p to its API message, or returns nil if p is nil. The result aliases the key
// and value of p.
func toKeyValue(p *kv.Pair) *metasrvpb.KeyValue {
	if p == nil {
		return nil
	}
	return &metasrvpb.KeyValue{
		Key: p.Key, Value: p.Value, CreateRevision: p.CreateRevision, ModRevision: p.ModRevision, Version: p.Version, Holder: optionalHolder(p.Holder),
	}
}

func toKeyValues(pairs []kv.Pair) []*metasrvpb.KeyValue {
	kvs := make([]*metasrvpb.KeyValue, len(pairs))
	for i := range pairs {
		kvs[i] = toKeyValue(&pairs[i])
	}
	return kvs
}

func storedToKeyValue(p *storagepb.KvPair) *metasrvpb.KeyValue {
	return &metasrvpb.KeyValue{
		Key: p.GetKey(), Value: p.GetValue(),
		CreateRevision: p.GetCreateRevision(), ModRevision: p.GetModRevision(), Version: p.GetVersion(), Holder: optionalHolder(p.GetHolder()),
	}
}

func storedToKeyValues(pairs []*storagepb.KvPair) []*metasrvpb.KeyValue {
	return seq.Map(pairs, storedToKeyValue)
}

// firstPair returns the first pair, or nil if there is none.
func firstPair(pairs []*storagepb.KvPair) *metasrvpb.KeyValue {
	if len(pairs) == 0 {
		return nil
	}
	return storedToKeyValue(pairs[0])
}

// optionalHolder returns the value of KeyValue.Holder.
func optionalHolder(holder uint64) *uint64 {
	if holder == 0 {
		return nil
	}
	return new(holder)
}
