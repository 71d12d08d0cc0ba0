package client

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router/partition"
)

// Insert holds rows for one table. SplitInsert reads only the partition columns and refers to rows
// by index, so the other columns may be omitted.
type Insert struct {
	Table metasrv.TableName
	// Columns lists the column names, in the order of each row's values. It must include the
	// partition columns, whose defaults the caller must already have filled in.
	Columns []string
	Rows    [][]partition.Value
}

// WriteGroup holds the rows of one Insert that belong to one region, to be sent in one request.
type WriteGroup struct {
	// Insert is the index of the Insert in the batch.
	Insert int
	Route  *TableRoute
	Region *Region
	// Endpoint is the region leader, which accepts the write.
	Endpoint Endpoint
	// Rows holds ascending indexes into Insert.Rows.
	Rows []int
}

// leaderlessRouteTTL is how long a cached route is used if it shows a region without a leader.
// Normally the region leader reports an outdated route by rejecting a write. With no leader to ask,
// only a TTL can trigger the refetch.
const leaderlessRouteTTL = 200 * time.Millisecond

// SplitInsert splits a batch of rows by region. It returns one group for each region of each
// Insert, in the order of the Inserts and then of the partitions. If a datanode refuses a group
// with InvalidRoute, call Invalidate and split the rows of the group again.
//
// SplitInsert returns no groups if there is an error:
//
//   - the error of GetAll, if a table has no route
//   - metasrv.ErrInvalidArgument with the column and the row, if a value does not fit its column
//   - ErrUnknownPartitions, if this version does not know the table's partition rule
//   - ErrRegionUnavailable, if a region has rows but no leader, even in a fresh route
func (c *RouteCache) SplitInsert(ctx context.Context, batch []Insert) ([]WriteGroup, error) {
	names := make([]metasrv.TableName, len(batch))
	for i := range batch {
		names[i] = batch[i].Table
	}
	routes, err := c.GetAll(ctx, names...)
	if err != nil {
		return nil, err
	}
	var groups []WriteGroup
	for i := range batch {
		of, err := c.splitTableRows(ctx, i, &batch[i], routes[batch[i].Table])
		if err != nil {
			return nil, err
		}
		groups = append(groups, of...)
	}
	return groups, nil
}

func (c *RouteCache) splitTableRows(ctx context.Context, i int, insert *Insert, r *TableRoute) ([]WriteGroup, error) {
	groups, err := splitByRoute(i, insert, r)
	if err != nil {
		return nil, err
	}
	if findLeaderlessRegion(groups) != nil && time.Since(r.fetchedAt) > leaderlessRouteTTL {
		c.invalidateRoute(r)
		if r, err = c.Get(ctx, insert.Table); err != nil {
			return nil, err
		}
		if groups, err = splitByRoute(i, insert, r); err != nil {
			return nil, err
		}
	}
	if region := findLeaderlessRegion(groups); region != nil {
		return nil, ErrRegionUnavailable.With("region %s of table %s has no leader", region.ID, insert.Table)
	}
	return groups, nil
}

func splitByRoute(i int, insert *Insert, r *TableRoute) ([]WriteGroup, error) {
	p, err := r.Partitioner()
	if err != nil {
		return nil, err
	}
	parts, err := p.Split(insert.Columns, insert.Rows)
	if err != nil {
		return nil, fmt.Errorf("insert into table %s: %w", insert.Table, err)
	}
	groups := make([]WriteGroup, len(parts))
	for k, part := range parts {
		region := &r.Regions[part.Partition]
		groups[k] = WriteGroup{Insert: i, Route: r, Region: region, Endpoint: region.Leader, Rows: part.Rows}
	}
	return groups, nil
}

// findLeaderlessRegion returns the first region in groups that has no leader, or nil.
func findLeaderlessRegion(groups []WriteGroup) *Region {
	for i := range groups {
		if !groups[i].Region.HasLeader() {
			return groups[i].Region
		}
	}
	return nil
}
