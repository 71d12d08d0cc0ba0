package replicated

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// heldBackBytes is how much of a large key a scan reads before it returns the first row. Until
// then, it can start the key again.
const heldBackBytes = 64 << 20

// yieldLargeKey returns all rows of a key that needs several pages.
func (s *tableScan) yieldLargeKey(ctx context.Context, region metasrv.RegionID, key string) error {
	var rows []Row
	var size int
	for position := (&datanodepb.KeyPosition{}); position != nil; {
		page, err := s.fetchWithinKey(ctx, region, key, position)
		if errors.Is(err, ErrKeyChanged) && size < heldBackBytes {
			position = &datanodepb.KeyPosition{}
			rows = nil
			size = 0
			continue
		}
		if err != nil {
			return err
		}
		position = page.GetNext()
		rows = append(rows, rowsOf(page.GetRows())...)
		size += sizeOfRows(page.GetRows())
		if size < heldBackBytes && position != nil {
			continue
		}
		for _, row := range rows {
			if s.stopped = !s.yield(row, nil); s.stopped {
				return nil
			}
		}
		rows = nil
	}
	return nil
}

// fetchWithinKey follows the key to another region after a split or merge.
func (s *tableScan) fetchWithinKey(ctx context.Context, region metasrv.RegionID, key string, at *datanodepb.KeyPosition) (*datanodepb.ScanResponse, error) {
	request := &datanodepb.ScanRequest{Start: []byte(key), WithinKey: at}
	page, err := s.fetchPage(ctx, request, s.inRegion(region))
	if !errors.Is(err, metasrv.ErrRegionNotFound) {
		return page, err
	}
	return s.fetchPage(ctx, request, func(ctx context.Context, send frontend.SchemaSender) error {
		return s.c.frontend.DoWithSchema(ctx, s.table, frontend.Key(key), send)
	})
}
