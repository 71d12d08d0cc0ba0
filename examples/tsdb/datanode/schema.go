package datanode

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// unknownColumnTimeout is how long a request without a schema version waits for its columns.
	unknownColumnTimeout = 5 * time.Second
	// unknownColumnPollInterval is how often such a request looks at the schema.
	unknownColumnPollInterval = 10 * time.Millisecond
)

// SetTable implements kit.SchemaStore.
func (s kitStore) SetTable(ctx context.Context, region metasrv.RegionID, table *metasrvpb.Table) error {
	r, err := s.store.Replica(region)
	if err != nil {
		return err
	}
	return r.SetTable(ctx, table)
}

// awaitColumns waits for a limited time until r has the named columns. A frontend of an earlier
// release names no schema version, may learn of a column before this node, and would not retry.
func (s *Service) awaitColumns(ctx context.Context, r *store.Replica, route *tsdbpb.Route, names []string) {
	mayBeAhead := func() bool {
		return route.GetSchemaVersion() == 0 && route.GetRouteVersion() >= minRouteVersion(r) &&
			slices.ContainsFunc(names, func(name string) bool { return !r.HasColumn(name) })
	}
	if !mayBeAhead() {
		return
	}
	s.registration.Beat()
	ctx, cancel := context.WithTimeout(ctx, unknownColumnTimeout)
	defer cancel()
	for ctx.Err() == nil && mayBeAhead() {
		time.Sleep(unknownColumnPollInterval)
	}
}

// minRouteVersion returns the oldest version of a route that is valid for r.
func minRouteVersion(r *store.Replica) uint64 {
	d := r.Definition()
	return max(d.GetRoute().GetRouteVersion(), d.GetSchema().GetMinRouteVersion())
}
