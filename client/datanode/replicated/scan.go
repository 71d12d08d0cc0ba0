package replicated

import (
	"bytes"
	"cmp"
	"context"

	"github.com/metasrv/metasrv/client/internal/transfer"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// rowOverhead is the size of a row in a page, without its key and value.
	rowOverhead = 16
	// keyPageBytes is the size from which the rows of one key take several pages.
	keyPageBytes = 4 << 20
)

// scanFunc is like Scanner.Scan.
type scanFunc func(start, end string, yield func(key string, value []byte) bool) error

func (s *service) scan(ctx context.Context, request *datanodepb.ScanRequest) (*datanodepb.ScanResponse, error) {
	r, last, err := s.catchUpForRead(ctx, request.GetRoute())
	if err != nil {
		return nil, err
	}
	page, size, err := s.scanPage(ctx, r.backend.scanned(), request)
	r.info.Units.Read(max(1, size))
	return page, cmp.Or(r.confirmOutcomes(ctx), err, r.checkReadable(last, request.GetRoute()))
}

// scanPage returns the page that request asks for, and the bytes that were read for it.
func (p *process) scanPage(ctx context.Context, state scannedState, request *datanodepb.ScanRequest) (*datanodepb.ScanResponse, int, error) {
	state.scan = checkingKeys(state.scan)
	if request.GetWithinKey() == nil {
		return scanKeys(request, state.scan)
	}
	end := whenSlow(func() { transfer.ReportWorking(ctx) }) // a retry would search the position again
	defer end()
	return p.cursors.page(ctx, state, request)
}

// checkingKeys fails a scan that yields a key out of range or out of order. A client would repeat
// rows otherwise, and might never end.
func checkingKeys(scan scanFunc) scanFunc {
	return func(start, end string, yield func(string, []byte) bool) error {
		var wrong error
		lowest := start
		err := scan(start, end, func(key string, value []byte) bool {
			if key < lowest || end != "" && key >= end {
				wrong = ErrRefused.With("the program's Scan from %.100q to %.100q has yielded the key %.100q, which is out of range or out of order", start, end, key)
				return false
			}
			lowest = key
			return yield(key, value)
		})
		return cmp.Or(err, wrong)
	}
}

// scanKeys returns a page of whole keys, and the bytes that it has read.
func scanKeys(request *datanodepb.ScanRequest, scan scanFunc) (*datanodepb.ScanResponse, int, error) {
	page := &datanodepb.ScanResponse{}
	start := string(request.GetStart())
	end := string(request.GetEnd())
	if end != "" && start >= end {
		return page, 0, nil
	}
	maxBytes := int(min(cmp.Or(request.GetMaxBytes(), batchBytes), batchBytes))
	// The last key has the rows from firstRow on, and follows sizeBefore bytes.
	var lastKey string
	var size, firstRow, sizeBefore int
	err := scan(start, end, func(key string, value []byte) bool {
		if key != lastKey {
			if size >= maxBytes {
				page.More = true
				return false
			}
			lastKey = key
			firstRow = len(page.Rows)
			sizeBefore = size
		}
		if request.GetAcceptsLargeKey() && size-sizeBefore >= keyPageBytes {
			page.Rows = page.Rows[:firstRow]
			page.LargeKey = append([]byte{}, key...) // nil would stand for no key
			page.More = true
			return false
		}
		page.Rows = append(page.Rows, &datanodepb.Row{Key: []byte(key), Value: bytes.Clone(value)})
		size += len(key) + len(value) + rowOverhead
		return size < maxMessageBytes
	})
	if size >= maxMessageBytes {
		err = errRowsTooLarge(lastKey)
	}
	return page, size, err
}

func errRowsTooLarge(key string) error {
	return ErrRefused.With("the rows of key %.100q are too large for a scan: the limit of a page is %d bytes", key, maxMessageBytes)
}
