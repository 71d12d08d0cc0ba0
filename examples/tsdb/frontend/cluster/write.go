package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"
	"uuid"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
)

const (
	// writeConcurrency is the maximum number of regions that one write contacts in parallel. It is
	// high, so that a write waits for all regions of a failed node at once, within maxSendingBytes.
	writeConcurrency = 512
	// failuresPerRouteRefresh is the number of transient write failures after which the route is
	// refreshed, even though no datanode rejected it.
	failuresPerRouteRefresh = 3
)

// Write stores rows. It returns nil when the region leaders have acknowledged all rows. After an
// error, some rows may be stored. If the table has a primary key, writing the rows again replaces
// them.
//
// Rows are sent in batches, and Config.Timeout applies to each batch. So a large write may take
// longer. If a region gets too many writes, Write returns OverloadedError and stores nothing.
//
// At the limit of a table, Write returns a client.ThrottledError and stores nothing. Once some rows
// are stored, the others wait for the limit. If they time out, the error is also ErrPartlyStored.
func (c *Cluster) Write(ctx context.Context, inserts ...Insert) error {
	ws, err := c.newTableWrites(inserts)
	if err != nil {
		return err
	}
	for _, w := range ws {
		if err := c.writeGate.check(w.in.Table.Name); err != nil {
			c.cfg.Limiter.CountRefusedWrite(w.in.Table.ID, w.rows.PayloadBytes())
			return err
		}
	}
	groups, err := c.splitByRegionThrottled(ctx, ws)
	if err != nil {
		return err
	}
	demands, memory, totalMemory := make([]regionWriteSize, len(groups)), make([]int, len(groups)), 0
	for i, g := range groups {
		demands[i], memory[i] = ws[g.Insert].sizeForRegion(&g), ws[g.Insert].rows.BatchMemory(len(g.Rows))
		totalMemory += memory[i]
	}
	reservation := c.Reserve()
	defer reservation.Release()
	if err := reservation.Grow(min(totalMemory, maxSendingBytes)); err != nil {
		return err
	}
	tickets, err := c.admission.admit(demands...)
	if err != nil {
		return err
	}
	refusals := make([]error, len(groups))
	err = inParallel(ctx, memory, func(ctx context.Context, i int) error {
		defer tickets[i].release()
		w := *ws[groups[i].Insert]
		w.mayBeRefused = true
		err := w.writeRegion(ctx, &groups[i], tickets[i])
		if StoredNothing(err) {
			refusals[i] = err
			return nil
		}
		return err
	})
	if refusal := cmp.Or(refusals...); err != nil || refusal == nil || !slices.Contains(refusals, nil) {
		return cmp.Or(err, refusal)
	}
	return inParallel(ctx, memory, func(ctx context.Context, i int) error {
		if refusals[i] == nil {
			return nil
		}
		w, ticket := *ws[groups[i].Insert], c.admission.forceAdmit(demands[i])
		defer ticket.release()
		return w.writeRegion(ctx, &groups[i], ticket)
	})
}

// inParallel calls write with each index of memory, which has the bytes that the call needs.
// Concurrent calls need at most maxSendingBytes. The first error cancels the other calls.
func inParallel(ctx context.Context, memory []int, write func(ctx context.Context, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writeConcurrency)
	sending := semaphore.NewWeighted(maxSendingBytes)
	for i, bytes := range memory {
		g.Go(func() error {
			if sending.Acquire(ctx, int64(bytes)) == nil {
				defer sending.Release(int64(bytes))
			}
			return write(ctx, i) // also if ctx is cancelled, so that write can clean up
		})
	}
	return g.Wait()
}

// tableWrite holds the state of one Insert while it is being written.
type tableWrite struct {
	c    *Cluster
	in   Insert
	rows *sparse.Rows
	// indexes yields the rows that this write stores.
	indexes iter.Seq[int]
	// earlierIDs has the write ids under which the rows were sent to regions that were replaced.
	// The new regions inherit write ids, so they recognize rows that they have already.
	earlierIDs [][]byte
	// mayBeStored means that one of these requests may have been stored.
	mayBeStored bool
	// mayBeRefused means that the next request fails at the table's limit. Otherwise it waits.
	mayBeRefused bool
	// unstored has the other rows of a request with conflicts, which must be sent again.
	unstored []int
}

func (c *Cluster) newTableWrites(inserts []Insert) (ws []*tableWrite, err error) {
	for _, in := range inserts {
		w := &tableWrite{c: c, in: in, rows: in.sparse}
		if w.rows == nil {
			w.rows = sparse.New(in.Table.Schema)
		}
		var row sparse.Row
		for _, values := range in.Rows {
			if row, err = w.rows.FromDense(values, row); err != nil {
				return nil, fmt.Errorf("table %s: %w", in.Table.Name, err)
			}
			if w.rows.Put(row, in.Merge); w.rows.MemoryBytes() > sparse.MaxMemoryBytes {
				return nil, ErrWriteTooLarge
			}
		}
		w.indexes = w.rows.Indexes
		ws = append(ws, w.divideByPolicy()...)
		c.searchLatestRow(in.Table, in.TimeColumn)
	}
	return ws, nil
}

// sizeForRegion returns g's region and the estimated size of g's rows, for admission control.
func (w *tableWrite) sizeForRegion(g *client.WriteGroup) regionWriteSize {
	return regionWriteSize{g.Region.ID, w.rows.PayloadBytes() / w.rows.Len() * len(g.Rows)}
}

// writeRegion writes one region's rows in sequential batches.
func (w *tableWrite) writeRegion(ctx context.Context, g *client.WriteGroup, p *admissionTicket) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for indexes, rows := range w.rows.Batches(g.Rows) {
		part := *g
		part.Rows = indexes
		if err := w.writeBatch(ctx, &part, p, rows, newWriteID()); err != nil {
			return err
		}
		if part.Rows, w.unstored = w.unstored, nil; len(part.Rows) > 0 {
			if err := w.writeRegion(ctx, &part, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// newWriteID returns a new write id. The ids are roughly ordered by time, so datanodes append them
// at the end of their index.
func newWriteID() []byte {
	id := uuid.NewV7()
	return id[:]
}

// writeBatch sends rows to their region in one request, and retries transient errors with the same
// write id. If the route changes, it reroutes the rows.
func (w *tableWrite) writeBatch(ctx context.Context, g *client.WriteGroup, p *admissionTicket, rows *tsdbpb.RowBatch, id []byte) error {
	parent := ctx
	ctx, cancel := context.WithTimeout(ctx, w.c.cfg.Timeout)
	defer cancel()
	attempts := writeErrors{began: time.Now(), table: w.in.Table.Name, region: g.Region.ID, mayBeStored: w.mayBeStored}
	if err := p.beginRequest(ctx); err != nil {
		if parent.Err() != nil {
			return err
		}
		attempts.last = errQueueTimeout
		return attempts.finalError(nil)
	}
	stored, request := 0, w.c.kit.NewRequest()
	defer request.End()
	defer func() { p.endRequest(stored) }()
	for attempt := 1; ; attempt++ {
		if err := checkTableUnchanged(w.in.Table, g.Route); err != nil {
			return err
		}
		fitted, err := fitRows(w.in, g.Route, rows)
		if err != nil {
			return err
		}
		var response *tsdbpb.WriteResponse
		err = w.withinLimit(ctx, func() error {
			return request.Attempt(g.Region.ID, g.Endpoint, func() (err error) {
				response, err = w.send(ctx, g, fitted, id)
				return err
			})
		})
		if response.GetMixesPolicies() {
			err = w.recordPolicy(ctx, g.Route)
		}
		if errors.Is(err, client.ErrThrottled) {
			return err
		}
		if err == nil {
			stored = w.sizeForRegion(g).bytes
			return w.noteConflicts(g.Rows, response)
		}
		overloaded := isOverloaded(err)
		if overloaded {
			p.recordOverload()
		}
		invalid, refused := routing.FromError(err)
		err = attempts.add(ctx, g.Endpoint, err, refused)
		switch {
		case refused && isPromotionPending(invalid, g): // the new leader will learn of its election soon
		case refused && newerRouteVersion(invalid, g.Route) > 0:
			w.c.routes.Invalidate(w.in.Table.Name, newerRouteVersion(invalid, g.Route))
		case refused:
			w.c.refreshRoute(w.in.Table.Name)
		case !isTransient(err):
			return fmt.Errorf("write to region %s of %s: %w", g.Region.ID, w.in.Table.Name, err)
		case attempt%failuresPerRouteRefresh == 0:
			w.c.refreshRoute(w.in.Table.Name)
		}
		if w.c.sleepUnlessRouteChanges(ctx, max(retryDelay(err), retryBackoff(attempt)), g.Route) != nil {
			return attempts.finalError(nil)
		}
		groups, splitErr := retrySplit(ctx, func() ([]client.WriteGroup, error) { return w.split(ctx, slices.Values(g.Rows)) })
		switch {
		case isExpired(ctx): // report the timeout, not the splitErr that it caused
			return attempts.finalError(nil)
		case splitErr != nil:
			return attempts.finalError(splitErr)
		case len(groups) != 1 || groups[0].Region.ID != g.Region.ID:
			p.endRequest(0) // free the slot, because the rows move to other regions' queues
			request.End()
			rerouted := *w
			rerouted.earlierIDs, rerouted.mayBeStored = append(slices.Clip(w.earlierIDs), id), attempts.mayBeStored
			return rerouted.writeReroutedRows(parent, groups)
		case !overloaded:
			p.recordUnavailable()
		}
		again := groups[0]
		if again.Region.LeaderEpoch != g.Region.LeaderEpoch {
			attempt = 0 // start again with short pauses for the new region leader
		}
		g = &again
	}
}

// isExpired reports whether ctx is cancelled or past its deadline, even if the deadline timer has
// not fired yet.
func isExpired(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return ctx.Err() != nil || limited && !time.Now().Before(deadline)
}

// isPromotionPending reports whether the write was rejected by a newly elected leader that has not
// learned of its election yet.
func isPromotionPending(invalid *routing.InvalidRouteError, g *client.WriteGroup) bool {
	return invalid.Replica == g.Endpoint.ReplicaID && invalid.LeaderEpoch < g.Region.LeaderEpoch
}

// newerRouteVersion returns the datanode's route version if it is newer than the refused route, and
// 0 otherwise.
func newerRouteVersion(invalid *routing.InvalidRouteError, r *client.TableRoute) uint64 {
	if invalid.RouteVersion > r.Version {
		return invalid.RouteVersion
	}
	return 0
}

// writeReroutedRows writes the rows of a replaced region, each part with a new id.
func (w *tableWrite) writeReroutedRows(ctx context.Context, groups []client.WriteGroup) error {
	for _, g := range groups {
		p := w.c.admission.forceAdmit(w.sizeForRegion(&g))
		err := w.writeRegion(ctx, &g, p)
		p.release()
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *tableWrite) send(ctx context.Context, g *client.WriteGroup, rows *tsdbpb.RowBatch, id []byte) (*tsdbpb.WriteResponse, error) {
	node, err := w.c.nodes.datanode(g.Endpoint)
	if err != nil {
		return nil, err
	}
	ctx, done := w.c.cancelOnLeaderChange(ctx, g.Route, g.Region)
	defer done()
	response, err := w.checkInFrontend(ctx, node, g.Route, rows)
	if response == nil && err == nil {
		route := routeProto(g.Route, g.Region, g.Endpoint, w.c.kit.IncarnationStamp())
		response, err = callWrite(ctx, node, &tsdbpb.WriteRequest{Route: route, WriteId: id, EarlierWriteIds: w.earlierIDs, Rows: rows, Guard: w.in.Guard})
	}
	if err != nil && errors.Is(context.Cause(ctx), errLeaderChanged) {
		return nil, errLeaderChanged
	}
	return response, err
}

// callWrite sends a request, and repeats it with dense rows if the datanode refuses sparse ones.
func callWrite(ctx context.Context, node tsdbpb.DatanodeClient, request *tsdbpb.WriteRequest) (*tsdbpb.WriteResponse, error) {
	response, err := node.Write(ctx, request)
	if status.Code(err) != codes.InvalidArgument {
		return response, err
	}
	dense := batch.Dense(request.GetRows())
	if dense == request.GetRows() {
		return nil, err
	}
	request.Rows = dense // the datanode may be of an earlier release
	return node.Write(ctx, request)
}
