package cluster

import (
	"context"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// leaderlessQueueRegion is the dummy region number of each table's extra admission queue. Writes
// wait in that queue while a region has no leader.
const leaderlessQueueRegion = math.MaxUint32

// splitByRegionThrottled groups rows by region. If it has to wait for a region leader, it applies
// admission control, so that waiting writes can't exhaust the memory budget.
func (c *Cluster) splitByRegionThrottled(ctx context.Context, ws []*tableWrite) ([]client.WriteGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	groups, err := splitAll(ctx, ws)
	if err == nil || !isTransient(err) {
		return groups, err
	}
	bytes := 0
	for _, w := range ws {
		bytes += w.rows.PayloadBytes()
	}
	tickets, err := c.admission.admit(regionWriteSize{metasrv.NewRegionID(ws[0].in.Table.ID, leaderlessQueueRegion), bytes})
	if err != nil {
		return nil, err
	}
	defer tickets[0].release()
	return retrySplit(ctx, func() ([]client.WriteGroup, error) { return splitAll(ctx, ws) })
}

// retrySplit repeats split while a region has no leader or metasrv doesn't respond.
func retrySplit(ctx context.Context, split func() ([]client.WriteGroup, error)) ([]client.WriteGroup, error) {
	for attempt := 1; ; attempt++ {
		groups, err := split()
		if err == nil || !isTransient(err) || ctx.Err() != nil {
			return groups, err
		}
		if sleepBeforeRetry(ctx, attempt) != nil {
			return nil, err
		}
	}
}

// splitAll groups all rows of ws by region.
func splitAll(ctx context.Context, ws []*tableWrite) (all []client.WriteGroup, _ error) {
	for i, w := range ws {
		groups, err := w.split(ctx, w.indexes)
		if err != nil {
			return nil, err
		}
		for _, g := range groups {
			g.Insert = i
			all = append(all, g)
		}
	}
	return all, nil
}

// split groups the rows with the given indexes by region. Unlike client.RouteCache.SplitInsert, it
// needs the partition columns of only one row at a time.
func (w *tableWrite) split(ctx context.Context, indexes iter.Seq[int]) ([]client.WriteGroup, error) {
	t := w.in.Table
	route, err := w.c.route(ctx, t)
	if err != nil {
		return nil, err
	}
	partitioner, err := route.Partitioner()
	if err != nil {
		return nil, err
	}
	var columns []int
	for _, name := range partitioner.Columns() {
		columns = append(columns, slices.IndexFunc(t.Schema.GetColumns(), func(c *metasrvpb.Column) bool { return c.GetName() == name }))
	}
	if slices.Contains(columns, -1) {
		return nil, tableChangedError(t)
	}
	parts, key := make([][]int, len(route.Regions)), make([]partition.Value, len(columns))
	var row sparse.Row
	for i := range indexes {
		if len(columns) > 0 {
			row = w.rows.Row(i, row)
		}
		for k, c := range columns {
			key[k] = w.rows.Value(row, c)
		}
		n, err := partitioner.Find(key...)
		if err != nil {
			return nil, fmt.Errorf("insert into table %s: %w", t.Name, err)
		}
		if region := &route.Regions[n]; !region.HasLeader() {
			w.c.refreshRoute(t.Name)
			return nil, client.ErrRegionUnavailable.With("region %s of table %s has no leader", region.ID, t.Name)
		}
		parts[n] = append(parts[n], i)
	}
	var groups []client.WriteGroup
	for n, rows := range parts {
		if len(rows) > 0 {
			groups = append(groups, client.WriteGroup{Route: route, Region: &route.Regions[n], Endpoint: route.Regions[n].Leader, Rows: rows})
		}
	}
	return groups, nil
}
