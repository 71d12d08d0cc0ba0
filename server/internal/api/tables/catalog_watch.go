package tables

import (
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/seq"
	"github.com/metasrv/metasrv/server/internal/watch"
)

// Watch streams the changes of catalogs, schemas and tables.
func (s *CatalogService) Watch(req *metasrvpb.WatchCatalogRequest, stream grpc.ServerStreamingServer[metasrvpb.WatchCatalogResponse]) error {
	if err := watch.ValidateStartRevision(req.GetStartRevision(), req.GetChangesOnly()); err != nil {
		return err
	}
	t := watch.Topic[metasrvpb.WatchCatalogResponse, *metasrvpb.CatalogEvent]{
		Ranges:   seq.Map(catalog.Prefixes(), watch.PrefixRange),
		Listings: &s.watches.Listings,
		ChangeEvents: func(view state.View, r state.Revision) ([]*metasrvpb.CatalogEvent, error) {
			return s.watches.Cache.Events(view, r, catalogEvents)
		},
		EventSize: func(e *metasrvpb.CatalogEvent) int { return proto.Size(e) },
		NewMessage: func(_ state.View, h *metasrvpb.ResponseHeader, events []*metasrvpb.CatalogEvent, resume uint64) *metasrvpb.WatchCatalogResponse {
			return &metasrvpb.WatchCatalogResponse{Header: h, Events: events, Revision: resume}
		},
	}
	if !req.GetChangesOnly() {
		t.InitialEvents = catalog.InitialEvents
	}
	return watch.Serve(s.hub, stream, req.GetHeader(), req.GetStartRevision(), t)
}

func catalogEvents(_ state.View, r state.Revision) ([]*metasrvpb.CatalogEvent, error) {
	return catalog.Events(r)
}
