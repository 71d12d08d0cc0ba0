package main

import (
	"context"
	"sync/atomic"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeStore lets a test inject a fault at a certain put. It stores nothing, so tests of keys use a
// real member.
type fakeStore struct {
	puts atomic.Int64
	// afterPut is called after each put with the number of puts so far. Its error is the response
	// to the last put.
	afterPut func(puts int) error
}

func (m *fakeMember) Put(context.Context, *metasrvpb.PutRequest) (*metasrvpb.PutResponse, error) {
	if err := m.refuse(nil); err != nil {
		return nil, err
	}
	s, resp := &m.cluster.store, &metasrvpb.PutResponse{Header: m.header()}
	if puts := s.puts.Add(1); s.afterPut != nil {
		return resp, s.afterPut(int(puts))
	}
	return resp, nil
}

// Range finds every single key, with a value as large as "metactl bench" expects. Ranges are empty.
func (m *fakeMember) Range(_ context.Context, r *metasrvpb.RangeRequest) (*metasrvpb.RangeResponse, error) {
	resp := &metasrvpb.RangeResponse{Header: m.header()}
	if len(r.RangeEnd) == 0 {
		resp.Kvs = []*metasrvpb.KeyValue{{Key: r.Key, Value: make([]byte, 256)}}
	}
	return resp, m.refuse(r.Header)
}

func (m *fakeMember) DeleteRange(context.Context, *metasrvpb.DeleteRangeRequest) (*metasrvpb.DeleteRangeResponse, error) {
	return &metasrvpb.DeleteRangeResponse{Header: m.header()}, m.refuse(nil)
}
