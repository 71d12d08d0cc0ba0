package replicated

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// A node keeps up to maxCursors, each for cursorIdleTime after its last page.
	maxCursors, cursorIdleTime = 16, 5 * time.Minute
	// maxCopyBytes limits the pages that the cursors of a node copy ahead from StateMachines. A
	// cursor that has been idle for copyIdleTime gives its pages up for a new one.
	maxCopyBytes, copyIdleTime = 128 << 20, 10 * time.Second
)

// ErrKeyChanged ends a Client.Scan within a key of more than 64 MiB. The rows of that key that Scan
// has read have changed, and its datanode has no snapshot of them. That happens after a failover,
// and after each 128 MiB from a StateMachine. Discard the rows of that key, and scan again from
// it.
var ErrKeyChanged = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "KEY_CHANGED"}

// scannedState is the state of a region, as a scan needs it.
type scannedState struct {
	scan scanFunc
	// closed ends when the state must be released.
	closed context.Context
	// scansSnapshot is false if writes wait while scan runs.
	scansSnapshot bool
}

// keyPages has the pages of one key. An error is the last element.
type keyPages = iter.Seq2[*datanodepb.ScanResponse, error]

// keyCursors reads large keys page by page. A cursor keeps the state of its first page, but it is
// only a cache: each request says enough to open another one, on any replica. The zero value is
// ready for use.
type keyCursors struct {
	copiedBytes atomic.Int64

	mu sync.Mutex
	// idle has the cursors that wait for their next request, the least recently used one first.
	idle []*keyCursor
}

// keyCursor is a paused scan of one key. It belongs to keyCursors.idle, or to one request.
type keyCursor struct {
	region uint64
	key    string
	closed context.Context
	next   func() (*datanodepb.ScanResponse, error, bool)
	stop   func()
	// position is the start of the next page. stopExpiry keeps an idle cursor from being closed.
	position   *datanodepb.KeyPosition
	stopExpiry func()
	idleSince  time.Time
	// readBytes counts the rows that were read for the current request, including skipped ones.
	readBytes int
}

// page returns the rows at request.within_key, and the bytes that it has read.
func (k *keyCursors) page(ctx context.Context, state scannedState, request *datanodepb.ScanRequest) (*datanodepb.ScanResponse, int, error) {
	var page *datanodepb.ScanResponse
	var err error
	c := k.take(func(c *keyCursor) bool { return c.isAt(request) })
	if c != nil {
		page, err, _ = c.next()
	}
	if page == nil && err == nil { // a cursor that has ended needs no stop
		c = k.open(ctx, state, request)
		page, err, _ = c.next()
	}
	if page != nil {
		page.SkippedRows = request.GetWithinKey().GetRows()
	}
	readBytes := c.readBytes
	c.readBytes = 0
	c.position = page.GetNext()
	if c.position == nil {
		c.stop()
	} else {
		k.keep(c)
	}
	return page, readBytes, err
}

func (c *keyCursor) isAt(request *datanodepb.ScanRequest) bool {
	isSameKey := c.region == request.GetRoute().GetRegionId() && c.key == string(request.GetStart())
	return isSameKey && c.position.GetCursorId() == request.GetWithinKey().GetCursorId()
}

func (k *keyCursors) open(ctx context.Context, state scannedState, request *datanodepb.ScanRequest) *keyCursor {
	c := &keyCursor{region: request.GetRoute().GetRegionId(), key: string(request.GetStart()), closed: state.closed}
	scan := func(start, end string, yield func(string, []byte) bool) error {
		return state.scan(start, end, func(key string, value []byte) bool {
			c.readBytes += len(key) + len(value) + rowOverhead
			return yield(key, value)
		})
	}
	pages := readKey(ctx, scan, c.key, request.GetWithinKey())
	if !state.scansSnapshot {
		pages = k.copyAhead(pages)
	}
	c.next, c.stop = iter.Pull2(pages)
	return c
}

// copyAhead reads the first page, and further ones while the node has memory for them. So writes
// don't wait for the client. The result may end before the key does.
func (k *keyCursors) copyAhead(pages keyPages) keyPages {
	return func(yield func(*datanodepb.ScanResponse, error) bool) {
		var copied []*datanodepb.ScanResponse
		var size int64
		defer func() { k.copiedBytes.Add(-size) }()
		for page, err := range pages {
			if err != nil {
				yield(nil, err)
				return
			}
			copied = append(copied, page)
			pageBytes := int64(sizeOfRows(page.GetRows()))
			size += pageBytes
			k.copiedBytes.Add(pageBytes)
			if !k.makeRoom() {
				break
			}
		}
		for i, page := range copied {
			pageBytes := int64(sizeOfRows(page.GetRows()))
			copied[i] = nil
			size -= pageBytes
			k.copiedBytes.Add(-pageBytes)
			if !yield(page, nil) {
				return
			}
		}
	}
}

// makeRoom reports whether a further page may be copied. It closes cursors whose callers seem to
// have gone.
func (k *keyCursors) makeRoom() bool {
	for k.copiedBytes.Load() >= maxCopyBytes {
		if !k.closeFirst(func(c *keyCursor) bool { return time.Since(c.idleSince) >= copyIdleTime }) {
			return false
		}
	}
	return true
}

// take removes and returns the first idle cursor that matches, or nil.
func (k *keyCursors) take(matches func(*keyCursor) bool) *keyCursor {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(k.idle, matches)
	if i < 0 {
		return nil
	}
	c := k.idle[i]
	k.idle = slices.Delete(k.idle, i, i+1)
	c.stopExpiry()
	return c
}

// closeFirst closes the first idle cursor that matches, and reports whether there was one.
func (k *keyCursors) closeFirst(matches func(*keyCursor) bool) bool {
	c := k.take(matches)
	if c != nil {
		c.stop()
	}
	return c != nil
}

// keep makes a cursor idle, and gives its position an id.
func (k *keyCursors) keep(c *keyCursor) {
	position := c.position
	position.CursorId = rand.Uint64() | 1
	c.idleSince = time.Now()
	expiry, cancel := context.WithTimeout(c.closed, cursorIdleTime)
	k.mu.Lock()
	k.idle = append(k.idle, c)
	stop := context.AfterFunc(expiry, func() {
		k.closeFirst(func(idle *keyCursor) bool { return idle.position == position })
	})
	c.stopExpiry = func() {
		stop()
		cancel()
	}
	k.mu.Unlock()
	k.closeFirst(func(*keyCursor) bool { return len(k.idle) > maxCursors })
}

// readKey returns the pages of a key that follow the position from. ctx limits only the search for
// that position.
func readKey(ctx context.Context, scan scanFunc, key string, from *datanodepb.KeyPosition) keyPages {
	return func(yield func(*datanodepb.ScanResponse, error) bool) {
		page := &datanodepb.ScanResponse{}
		digest := sha256.New()
		var rows uint64
		var size int
		var failure error
		found := from.GetRows() == 0
		wanted := true
		err := scan(key, key+"\x00", func(_ string, value []byte) bool {
			if size >= keyPageBytes {
				page.Next = &datanodepb.KeyPosition{Rows: rows, Digest: digest.Sum(nil)}
				wanted = yield(page, nil)
				if !wanted {
					return false
				}
				page = &datanodepb.ScanResponse{}
				size = 0
			}
			rows++
			digest.Write(binary.AppendUvarint(nil, uint64(len(value))))
			digest.Write(value)
			if !found {
				found = rows == from.GetRows() && bytes.Equal(digest.Sum(nil), from.GetDigest())
				failure = ctx.Err()
				return failure == nil && (found || rows < from.GetRows())
			}
			size += len(key) + len(value) + rowOverhead
			if size >= maxMessageBytes {
				failure = errRowsTooLarge(key)
				return false
			}
			page.Rows = append(page.Rows, &datanodepb.Row{Key: []byte(key), Value: bytes.Clone(value)})
			return true
		})
		switch err = cmp.Or(err, failure); {
		case !wanted:
		case err != nil:
			yield(nil, err)
		case !found:
			yield(nil, ErrKeyChanged.With("the first %d rows of key %.100q have changed during the scan; scan again from that key", from.GetRows(), key))
		default:
			yield(page, nil)
		}
	}
}

func sizeOfRows(rows []*datanodepb.Row) (size int) {
	for _, row := range rows {
		size += len(row.GetKey()) + len(row.GetValue()) + rowOverhead
	}
	return size
}
