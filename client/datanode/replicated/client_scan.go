package replicated

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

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
// Scan reads page by page, and goes on through failovers and splits. It returns each key once, and
// sees all writes that were acknowledged before it began. It may see later ones.
//
// At the table's read limit, Scan waits between pages. It returns a client.ThrottledError only if
// ctx ends too soon for that.
func (c *Client) Scan(ctx context.Context, table, start, end string) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		s := &tableScan{c: c, table: frontend.TableName(table), start: start, end: end, yield: yield}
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
	region                  metasrv.RegionID
	rows                    []Row
	more                    bool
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
		cursors, c.rows, s.start = cursors[:len(cursors)-1], c.rows[1:], row.Key+"\x00"
		if s.stopped = !s.yield(row, nil); s.stopped {
			return nil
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
	read := func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, _ []byte) error {
		request := &datanodepb.ScanRequest{Route: route, Start: []byte(s.start), End: []byte(s.end), MaxBytes: uint32(c.pageBytes)}
		page, err := datanodepb.NewDatanodeClient(conn).Scan(ctx, request)
		c.rows, c.more = rowsOf(page.GetRows()), page.GetMore()
		return err
	}
	for {
		limited, cancel := transfer.WithDefaultTimeout(ctx, retryTime)
		err := s.c.frontend.DoInRegion(limited, s.table, c.region, s.c.sender(s.c.readThrottle, fixed(nil), read))
		cancel()
		if throttled, ok := client.AsThrottled(err); !ok || !throttled.Wait(ctx) {
			return err
		}
	}
}
