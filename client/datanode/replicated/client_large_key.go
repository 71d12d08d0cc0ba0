package replicated

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// heldBackBytes is how much of a large key a scan reads before it returns the first row. Until
	// then, it can start the key again.
	heldBackBytes = 64 << 20
	// maxKeyAttempts limits how often a scan reads a key that keeps changing.
	maxKeyAttempts = 3
)

// yieldLargeKey returns all rows of a key that needs several pages.
func (s *tableScan) yieldLargeKey(ctx context.Context, region metasrv.RegionID, key string) error {
	for attempt := 1; ; attempt++ {
		yielded, err := s.yieldPagesOfKey(ctx, region, key)
		if yielded || !errors.Is(err, ErrKeyChanged) || attempt == maxKeyAttempts {
			return err
		}
		// One page needs no cursor. It is refused if the key is too large for that.
		page, err := s.fetchOfKey(ctx, region, key, nil)
		if !errors.Is(err, ErrRefused) {
			s.yieldAll(rowsOf(page.GetRows()))
			return err
		}
	}
}

func (s *tableScan) yieldPagesOfKey(ctx context.Context, region metasrv.RegionID, key string) (yielded bool, err error) {
	var rows []Row
	var size int
	for position := (&datanodepb.KeyPosition{}); position != nil && !s.stopped; {
		page, err := s.fetchOfKey(ctx, region, key, position)
		if err != nil {
			return yielded, err
		}
		if page.GetSkippedRows() != position.GetRows() {
			return yielded, ErrKeyChanged.With("a datanode of an earlier release can't resume within key %.100q; scan again from that key", key)
		}
		position = page.GetNext()
		rows = append(rows, rowsOf(page.GetRows())...)
		size += sizeOfRows(page.GetRows())
		if size >= heldBackBytes || position == nil {
			s.yieldAll(rows)
			yielded = true
			rows = nil
		}
	}
	return yielded, nil
}

func (s *tableScan) yieldAll(rows []Row) {
	for i := 0; i < len(rows) && !s.stopped; i++ {
		s.stopped = !s.yield(rows[i], nil)
	}
}

// fetchOfKey returns the rows of a key at a position, or all of them for nil. It follows the key to
// another region after a split or merge.
func (s *tableScan) fetchOfKey(ctx context.Context, region metasrv.RegionID, key string, at *datanodepb.KeyPosition) (*datanodepb.ScanResponse, error) {
	request := &datanodepb.ScanRequest{Start: []byte(key), End: []byte(key + "\x00"), WithinKey: at}
	page, err := s.fetchPage(ctx, request, s.inRegion(region))
	if !errors.Is(err, metasrv.ErrRegionNotFound) {
		return page, err
	}
	return s.fetchPage(ctx, request, func(ctx context.Context, send frontend.SchemaSender) error {
		return s.c.frontend.DoWithSchema(ctx, s.table, frontend.Key(key), send)
	})
}
