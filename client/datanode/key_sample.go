package datanode

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// RowSampler is a Store or a Replica from whose rows metasrv can choose a split point.
type RowSampler interface {
	// SampleRows returns the given columns of up to limit rows of the region. A split halves the
	// sample, so a row should appear in proportion to its size, repeatedly if need be. RowSample
	// does that. SampleRows runs beside all other calls, and may take minutes.
	SampleRows(ctx context.Context, region metasrv.RegionID, columns []string, limit int) ([][]partition.Value, error)
}

// KeyFunc returns the value of a column in one row of a request. ok is false if the request doesn't
// name the value, as in a scan.
type KeyFunc func(row int, column string) (v partition.Value, ok bool)

// keyWatches has the samples of requests that are being taken.
type keyWatches struct {
	// active is len(all), for readers without mu.
	active atomic.Int32
	mu     sync.Mutex
	all    []*keyWatch
}

// keyWatch samples with replacement: each slot is a weighted reservoir of one key.
type keyWatch struct {
	request        *metasrvpb.SampleKeys
	requests, rows uint64
	slots          []sampledKey
}

type sampledKey struct {
	request uint64
	key     *metasrvpb.RangeBound
}

// RecordKeys notes that a request has written or read rows of a region, so that a split can divide
// the load. Unless metasrv is taking a sample, it costs one atomic load, and doesn't call key.
func (m *Manager) RecordKeys(region metasrv.RegionID, rows int, key KeyFunc) {
	k := &m.keyWatches
	if k.active.Load() == 0 || rows <= 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.all {
		if w.request.GetRegionId() == uint64(region) {
			w.add(uint64(rows), key)
		}
	}
}

// RecordKeys is Manager.RecordKeys.
func (n *Node[R]) RecordKeys(region metasrv.RegionID, rows int, key KeyFunc) {
	n.manager.RecordKeys(region, rows, key)
}

func (w *keyWatch) add(rows uint64, key KeyFunc) {
	w.requests++
	w.rows += rows
	for i := range w.slots {
		if row := rand.Uint64N(w.rows); row < rows {
			w.slots[i] = sampledKey{w.requests, key.of(int(row), w.request.GetColumns())}
		}
	}
}

// of returns the key of a row. It has no values if the request lacks one of them.
func (key KeyFunc) of(row int, columns []string) *metasrvpb.RangeBound {
	bound := &metasrvpb.RangeBound{}
	for _, column := range columns {
		v, ok := key(row, column)
		if !ok {
			return &metasrvpb.RangeBound{}
		}
		bound.Values = append(bound.Values, v.Proto())
	}
	return bound
}

// SampleKeys implements client.HeartbeatConfig.SampleKeys.
func (m *Manager) SampleKeys(ctx context.Context, request *metasrvpb.SampleKeys) (*metasrvpb.KeySample, error) {
	if request.GetDurationMs() > 0 {
		return m.keyWatches.watch(ctx, request), ctx.Err()
	}
	if !supports[RowSampler, RowSampler](m.cfg.Store) {
		return nil, errors.New("this database can't sample its rows")
	}
	rows, err := m.cfg.Store.(RowSampler).SampleRows(ctx, metasrv.RegionID(request.GetRegionId()), request.GetColumns(), int(request.GetLimit()))
	sample := &metasrvpb.KeySample{}
	for _, row := range rows {
		key := &metasrvpb.RangeBound{}
		for _, v := range row {
			key.Values = append(key.Values, v.Proto())
		}
		sample.Stored = append(sample.Stored, key)
	}
	return sample, err
}

func (k *keyWatches) watch(ctx context.Context, request *metasrvpb.SampleKeys) *metasrvpb.KeySample {
	w := &keyWatch{request: request, slots: make([]sampledKey, request.GetLimit())}
	k.mu.Lock()
	k.all = append(k.all, w)
	k.active.Add(1)
	k.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(request.GetDurationMs()) * time.Millisecond):
	}
	k.mu.Lock()
	k.all = slices.DeleteFunc(k.all, func(other *keyWatch) bool { return other == w })
	k.active.Add(-1)
	k.mu.Unlock()

	sample := &metasrvpb.KeySample{Requests: w.requests}
	slices.SortFunc(w.slots, func(a, b sampledKey) int { return cmp.Compare(a.request, b.request) })
	for _, slot := range w.slots {
		if slot.key != nil {
			sample.Requested = append(sample.Requested, slot.key)
		}
	}
	return sample
}

func (s *folderStore[R]) SampleRows(ctx context.Context, region metasrv.RegionID, columns []string, limit int) (rows [][]partition.Value, err error) {
	err = s.use(&Route{RegionId: uint64(region)}, func(r *storedReplica[R]) (err error) {
		rows, err = any(r.replica).(RowSampler).SampleRows(ctx, region, columns, limit)
		return err
	})
	return rows, err
}
