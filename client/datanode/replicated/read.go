package replicated

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// catchUpForRead returns the region leader once its state has all acknowledged writes, up to end.
// The caller must confirm the outcomes after it has read the state, which may be newer by then.
func (s *service) catchUpForRead(ctx context.Context, route *datanode.Route) (r *replica, end datanode.Position, err error) {
	if err := s.logSchema(ctx, route); err != nil {
		return nil, end, err
	}
	err = s.node.ReadCommitted(ctx, route, func(found *replica, committed datanode.Position) (int, error) {
		r = found
		end = committed
		return 0, nil
	})
	if err == nil {
		err = r.applyThrough(ctx, end)
	}
	return r, end, err
}

func (s *service) readAsLeader(ctx context.Context, request *datanodepb.ReadRequest) ([]byte, error) {
	r, end, err := s.catchUpForRead(ctx, request.GetRoute())
	if err != nil {
		return nil, err
	}
	value, err := r.query(ctx, end, request)
	s.recordKey(request.GetRoute(), request.GetKey(), 1+len(value)/readUnitBytes)
	return value, cmp.Or(r.confirmOutcomes(ctx), err)
}

// readAsFollower refuses a key with an unapplied write. An in-sync follower stores each write
// before it is acknowledged, so it then returns the current value.
func (s *service) readAsFollower(ctx context.Context, request *datanodepb.ReadRequest) ([]byte, error) {
	r, err := s.node.LookupInSync(request.GetRoute())
	if err != nil {
		return nil, err
	}
	if r.queries.waiting.Load() > 0 { // the query would queue behind that change
		if err := r.checkNoSlowQuery(); err != nil {
			return nil, err
		}
	}
	p, end := r.current.Load(), r.LogEnd()
	_, unapplied, err := r.log.Read(p.applied.Seq, end.Seq, batchBytes)
	hasKey := func(e *datanodepb.Entry) bool { return bytes.Equal(e.GetKey(), request.GetKey()) }
	if err != nil || p.applied.Seq+uint64(len(unapplied)) < end.Seq || slices.ContainsFunc(unapplied, hasKey) || s.takesSchemas && p.schema == nil {
		return nil, metasrv.ErrNotReady.With("region %s: the follower has not applied its log yet", r.info.Region)
	}
	return r.query(ctx, p.applied, request)
}

// checkNoSlowQuery returns an error while the state can't change because of a slow query.
func (r *replica) checkNoSlowQuery() error {
	if r.queries.isHeldBySlowQuery() {
		return errSlowQuery(r.info.Region)
	}
	return nil
}

func errSlowQuery(region metasrv.RegionID) error {
	return metasrv.ErrNotReady.With("the replica of region %s waits for a slow query", region)
}

// checkReadable returns nil if the state has the entry end, and the schema of route.
func (r *replica) checkReadable(end datanode.Position, route *datanode.Route) error {
	switch p := r.current.Load(); {
	case r.ctx.Err() != nil:
		return context.Cause(r.ctx)
	case r.blocked.Load() != nil:
		return cmp.Or(r.checkNotBlocked(), error(errClosed))
	case p.applied.Seq < end.Seq:
		return &datanode.InvalidRouteError{Region: r.info.Region, Message: "a snapshot has replaced the state during the read"}
	case !schema.Serves(p.schema, route.GetSchemaVersion()):
		return &datanode.InvalidRouteError{Region: r.info.Region, Message: "the schema has changed during the read"}
	}
	return nil
}

// readableProgress waits for the batch that is being applied, and then calls checkReadable.
func (r *replica) readableProgress(end datanode.Position, route *datanode.Route) (*frozenProgress, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.current.Load(), r.checkReadable(end, route)
}

func (r *replica) query(ctx context.Context, end datanode.Position, request *datanodepb.ReadRequest) (value []byte, err error) {
	interrupted := r.queries.run(ctx, request, func(ctx context.Context) { value, err = r.queryState(ctx, end, request) })
	return value, cmp.Or(context.Cause(r.ctx), interrupted, err)
}

// queryState checks the state again after the query, which may have run beside Apply. So the
// outcomes that it has seen are recorded, and its rows had the format that it has expected.
func (r *replica) queryState(ctx context.Context, end datanode.Position, request *datanodepb.ReadRequest) (value []byte, err error) {
	before, err := r.readableProgress(end, request.GetRoute())
	if err != nil {
		return nil, err
	}
	read := Read{Context: ctx, Key: string(request.GetKey()), Query: request.GetQuery(), Schema: before.schema, DataVersion: r.versionOf(before)}
	var queryErr error
	panicked := r.guard("Query", func() error {
		value, queryErr = r.backend.query(read)
		return nil
	})
	r.info.Units.Read(max(1, len(value)))
	after, err := r.readableProgress(end, request.GetRoute())
	switch {
	case err != nil || ctx.Err() != nil:
		return nil, cmp.Or(err, ctx.Err())
	case r.versionOf(after) != read.DataVersion:
		return nil, metasrv.ErrNotReady.With("region %s: the data version has risen during the read", r.info.Region)
	case errors.Is(queryErr, errMachineReplaced):
		return nil, metasrv.ErrNotReady.With("region %s: %v", r.info.Region, queryErr)
	}
	return value, cmp.Or(panicked, r.refusalOf(queryErr))
}

// refusalOf converts the error of a read for the client.
func (r *replica) refusalOf(err error) error { return refusalOf(err, r.failRead) }

// refusalOf returns ErrRefused for an error of a read, or the result of fail for ErrEngineFailed.
func refusalOf(err error, fail func(error) error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrEngineFailed):
		return fail(err)
	}
	return asRefused(err)
}
