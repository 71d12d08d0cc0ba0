package store

import (
	"iter"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/kv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Watch streams the changes of a range of keys.
func (s *Service) Watch(req *metasrvpb.WatchRequest, stream grpc.ServerStreamingServer[metasrvpb.WatchResponse]) error {
	r := kv.Range{Key: req.GetKey(), End: req.GetRangeEnd()}
	if err := r.Validate(); err != nil {
		return err
	}
	if err := watch.ValidateStartRevision(req.GetStartRevision(), req.GetChangesOnly()); err != nil {
		return err
	}
	return watch.Serve(s.hub, stream, req.GetHeader(), req.GetStartRevision(), storeTopic(req, r))
}

func storeTopic(req *metasrvpb.WatchRequest, r kv.Range) watch.Topic[metasrvpb.WatchResponse, *metasrvpb.WatchEvent] {
	from, to := r.Bounds()
	t := watch.Topic[metasrvpb.WatchResponse, *metasrvpb.WatchEvent]{
		Ranges: []watch.KeyRange{{From: from, To: to}},
		ChangeEvents: func(_ state.View, revision state.Revision) ([]*metasrvpb.WatchEvent, error) {
			return storeEvents(req, revision)
		},
		EventSize: func(e *metasrvpb.WatchEvent) int { return pairSize(e.GetKv()) + pairSize(e.GetPrevKv()) },
		NewMessage: func(_ state.View, h *metasrvpb.ResponseHeader, events []*metasrvpb.WatchEvent, resume uint64) *metasrvpb.WatchResponse {
			return &metasrvpb.WatchResponse{Header: h, Events: events, Revision: resume}
		},
	}
	if !req.GetChangesOnly() {
		t.InitialEvents = func(view state.View) iter.Seq2[*metasrvpb.WatchEvent, error] { return initialEvents(view, r) }
	}
	return t
}

// initialEvents returns a PRESENT event for each existing key in r.
func initialEvents(view state.View, r kv.Range) iter.Seq2[*metasrvpb.WatchEvent, error] {
	return func(yield func(*metasrvpb.WatchEvent, error) bool) {
		for pair, err := range kv.Scan(view, r) {
			if !yield(&metasrvpb.WatchEvent{Type: metasrvpb.WatchEvent_TYPE_PRESENT, Kv: toKeyValue(&pair)}, err) {
				return
			}
		}
	}
}

// storeEvents converts the changes in r to watch events, applying the filters of req.
func storeEvents(req *metasrvpb.WatchRequest, r state.Revision) ([]*metasrvpb.WatchEvent, error) {
	events := make([]*metasrvpb.WatchEvent, 0, len(r.Changes))
	for i := range r.Changes {
		c := &r.Changes[i]
		if c.Value == nil && req.GetNoDelete() || c.Value != nil && req.GetNoPut() {
			continue
		}
		before, after, _, err := kv.DecodeChange(c, r.Number)
		if err != nil {
			return nil, err
		}
		e := &metasrvpb.WatchEvent{Type: metasrvpb.WatchEvent_TYPE_PUT, Kv: toKeyValue(after)}
		if c.Value == nil {
			e.Type = metasrvpb.WatchEvent_TYPE_DELETE
		}
		if req.GetPrevKv() {
			e.PrevKv = toKeyValue(before)
		}
		events = append(events, e)
	}
	return events, nil
}

// pairSize returns the approximate encoded size of p in bytes.
func pairSize(p *metasrvpb.KeyValue) int { return len(p.GetKey()) + len(p.GetValue()) + 32 }
