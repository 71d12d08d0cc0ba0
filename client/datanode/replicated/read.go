package replicated

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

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
		err = r.applyThrough(end)
	}
	return r, end, err
}

func (s *service) readAsLeader(ctx context.Context, request *datanodepb.ReadRequest) ([]byte, error) {
	r, end, err := s.catchUpForRead(ctx, request.GetRoute())
	if err != nil {
		return nil, err
	}
	s.recordKey(request.GetRoute(), request.GetKey())
	value, err := r.query(end, request)
	return value, cmp.Or(r.confirmOutcomes(ctx), err)
}

// readAsFollower refuses a key with an unapplied write. An in-sync follower stores each write
// before it is acknowledged, so it then returns the current value.
func (s *service) readAsFollower(_ context.Context, request *datanodepb.ReadRequest) ([]byte, error) {
	r, err := s.node.LookupInSync(request.GetRoute())
	if err != nil {
		return nil, err
	}
	p, end := r.current.Load(), r.LogEnd()
	_, unapplied, err := r.log.Read(p.applied.Seq, end.Seq, batchBytes)
	hasKey := func(e *datanodepb.Entry) bool { return bytes.Equal(e.GetKey(), request.GetKey()) }
	if err != nil || p.applied.Seq+uint64(len(unapplied)) < end.Seq || slices.ContainsFunc(unapplied, hasKey) || s.takesSchemas && p.schema == nil {
		return nil, metasrv.ErrNotReady.With("region %s: the follower has not applied its log yet", r.info.Region)
	}
	return r.query(p.applied, request)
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

func (r *replica) query(end datanode.Position, request *datanodepb.ReadRequest) (value []byte, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkReadable(end, request.GetRoute()); err != nil {
		return nil, err
	}
	err = r.guard("Query", func() (err error) {
		read := Read{Key: string(request.GetKey()), Query: request.GetQuery(), Schema: r.progress.schema, DataVersion: r.versionOf(r.current.Load())}
		value, err = r.backend.query(read)
		return r.refusalOf(err)
	})
	r.info.Units.Read(max(1, len(value)))
	return bytes.Clone(value), err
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
	return ErrRefused.With("%s", strings.ToValidUTF8(err.Error(), "?"))
}

func (s *service) scan(ctx context.Context, request *datanodepb.ScanRequest) (*datanodepb.ScanResponse, error) {
	r, last, err := s.catchUpForRead(ctx, request.GetRoute())
	if err != nil {
		return nil, err
	}
	page, size, err := scanPage(request, r.backend.scan)
	r.info.Units.Read(max(1, size))
	return page, cmp.Or(r.confirmOutcomes(ctx), err, r.checkReadable(last, request.GetRoute()))
}

// scanPage returns the first rows that request asks for, and their size. scan is like Scanner.Scan.
func scanPage(request *datanodepb.ScanRequest, scan func(start, end string, yield func(string, []byte) bool) error) (*datanodepb.ScanResponse, int, error) {
	const rowOverhead = 16
	page, start, end := &datanodepb.ScanResponse{}, string(request.GetStart()), string(request.GetEnd())
	if end != "" && start >= end {
		return page, 0, nil
	}
	size, maxBytes, lastKey := 0, int(min(cmp.Or(request.GetMaxBytes(), batchBytes), batchBytes)), ""
	err := scan(start, end, func(key string, value []byte) bool {
		if page.More = size >= maxBytes && key != lastKey; page.More {
			return false
		}
		page.Rows = append(page.Rows, &datanodepb.Row{Key: []byte(key), Value: bytes.Clone(value)})
		size, lastKey = size+len(key)+len(value)+rowOverhead, key
		return size < maxMessageBytes
	})
	if size >= maxMessageBytes {
		err = ErrRefused.With("the rows of key %.100q are too large for a scan", lastKey)
	}
	return page, size, err
}
