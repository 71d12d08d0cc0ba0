package replicated

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/internal/transfer"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// The pages of a scan begin with minPageBytes, and double until they have scanBytes together.
	minPageBytes, scanBytes = 16 << 10, 8 << 20
	// scanWorkers is the number of regions whose first pages are read at a time.
	scanWorkers = 16
)

// Scan returns the rows with start <= key < end, in the order of their keys. An empty end is no
// limit. The datanodes need an Engine or a Scanner. An error is the last element.
//
// Scan reads page by page, and goes on through failovers and splits. It sees all writes that were
// acknowledged before it began, and may see later ones. A key with several rows has one element for
// each, in the order of the Scanner. These rows are from one moment, or else Scan ends with
// ErrKeyChanged. Scan holds about 64 MiB of a large key in memory.
//
// At the table's read limit, Scan waits between pages. It returns a client.ThrottledError only if
// ctx ends too soon for that.
func (c *Client) Scan(ctx context.Context, table, start, end string) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		s := &tableScan{c: c, table: c.tableName(table), start: start, end: end, yield: yield}
		err := s.run(frontend.AsRead(ctx))
		for errors.Is(err, metasrv.ErrRegionNotFound) {
			err = s.run(frontend.AsRead(ctx))
		}
		if err != nil {
			yield(Row{}, err)
		}
	}
}

// tableScan is a running Scan. start follows the last key that it has returned.
type tableScan struct {
	c          *Client
	table      metasrv.TableName
	start, end string
	yield      func(Row, error) bool
	stopped    bool
}

// regionCursor has the rest of a region's last page.
type regionCursor struct {
	region metasrv.RegionID
	rows   []Row
	// If endsInLargeKey is true, the last row has only the key, and stands for all rows of it.
	endsInLargeKey, more    bool
	pageBytes, maxPageBytes int
}

// run scans the current regions. It returns metasrv.ErrRegionNotFound if one of them was replaced.
func (s *tableScan) run(ctx context.Context) error {
	route, err := s.c.frontend.Route(ctx, s.table)
	if err != nil {
		return err
	}
	rule, err := route.Partitioner()
	if err != nil {
		return err
	}
	var regions []metasrv.RegionID
	for _, i := range rule.Prune(s.conditions(rule)) {
		regions = append(regions, route.Regions[i].ID)
	}
	if !rule.IsRange() {
		return s.merge(ctx, regions)
	}
	for i := 0; i < len(regions) && err == nil && !s.stopped; i++ {
		err = s.merge(ctx, regions[i:i+1])
	}
	return err
}

func (s *tableScan) conditions(rule *partition.Partitioner) []partition.Condition {
	if len(rule.Columns()) == 0 {
		return nil
	}
	column := rule.Columns()[0]
	conditions := []partition.Condition{{Column: column, Op: partition.OpGreaterOrEqual, Values: frontend.Key(s.start)}}
	if s.end != "" {
		conditions = append(conditions, partition.Condition{Column: column, Op: partition.OpLess, Values: frontend.Key(s.end)})
	}
	return conditions
}

// merge returns the rows of regions whose keys may interleave.
func (s *tableScan) merge(ctx context.Context, regions []metasrv.RegionID) error {
	cursors, err := s.openCursors(ctx, regions)
	if err != nil {
		return err
	}
	lowestLast := func(a, b *regionCursor) int { return strings.Compare(b.rows[0].Key, a.rows[0].Key) }
	slices.SortFunc(cursors, lowestLast)
	for len(cursors) > 0 {
		c := cursors[len(cursors)-1]
		row := c.rows[0]
		cursors = cursors[:len(cursors)-1]
		c.rows = c.rows[1:]
		s.start = row.Key + "\x00"
		if len(c.rows) == 0 && c.endsInLargeKey {
			err = s.yieldLargeKey(ctx, c.region, row.Key)
		} else {
			s.stopped = !s.yield(row, nil)
		}
		if err != nil || s.stopped {
			return err
		}
		if len(c.rows) == 0 && c.more { // a page never ends within a key
			if err := s.fetch(ctx, c); err != nil {
				return err
			}
		}
		if len(c.rows) > 0 {
			at, _ := slices.BinarySearchFunc(cursors, c, lowestLast)
			cursors = slices.Insert(cursors, at, c)
		}
	}
	return nil
}

// openCursors returns a cursor for each region that has rows in the range.
func (s *tableScan) openCursors(ctx context.Context, regions []metasrv.RegionID) (cursors []*regionCursor, err error) {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(scanWorkers)
	for _, region := range regions {
		c := &regionCursor{region: region, maxPageBytes: scanBytes / len(regions)}
		cursors = append(cursors, c)
		workers.Go(func() error { return s.fetch(ctx, c) })
	}
	err = workers.Wait()
	return slices.DeleteFunc(cursors, func(c *regionCursor) bool { return len(c.rows) == 0 }), err
}

func (s *tableScan) fetch(ctx context.Context, c *regionCursor) error {
	c.pageBytes = min(max(2*c.pageBytes, minPageBytes), c.maxPageBytes)
	request := &datanodepb.ScanRequest{Start: []byte(s.start), End: []byte(s.end), MaxBytes: uint32(c.pageBytes), AcceptsLargeKey: true}
	page, err := s.fetchPage(ctx, request, s.inRegion(c.region))
	if err != nil {
		return err
	}
	c.rows = rowsOf(page.GetRows())
	c.more = page.GetMore()
	c.endsInLargeKey = page.LargeKey != nil
	if c.endsInLargeKey {
		c.rows = append(c.rows, Row{Key: string(page.GetLargeKey())})
	}
	return nil
}

// dispatcher sends a request to a region leader, with retries.
type dispatcher func(context.Context, frontend.SchemaSender) error

func (s *tableScan) inRegion(region metasrv.RegionID) dispatcher {
	return func(ctx context.Context, send frontend.SchemaSender) error {
		return s.c.frontend.DoInRegion(ctx, s.table, region, send)
	}
}

// fetchPage sends a request without a route. It waits for the table's limit.
func (s *tableScan) fetchPage(ctx context.Context, request *datanodepb.ScanRequest, dispatch dispatcher) (page *datanodepb.ScanResponse, err error) {
	metrics := &s.c.metrics.scans
	read := func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, _ []byte) (err error) {
		metrics.attempts.Inc()
		routed := proto.CloneOf(request)
		routed.Route = route
		page, err = datanodepb.NewDatanodeClient(conn).Scan(ctx, routed)
		return explainLargeResult(err, routed, ErrRefused)
	}
	for {
		began := time.Now()
		limited, cancel := transfer.WithDefaultTimeout(ctx, retryTime)
		err := dispatch(limited, s.c.sender(s.c.readThrottle, fixed(nil), read))
		cancel()
		if !errors.Is(err, metasrv.ErrRegionNotFound) { // the scan goes on in the new regions
			metrics.observe(began, err)
		}
		if throttled, ok := client.AsThrottled(err); !ok || !throttled.Wait(ctx) {
			return page, err
		}
	}
}
