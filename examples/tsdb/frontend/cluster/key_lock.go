package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
)

// keyLocks has the locks that are held or awaited, oldest first.
type keyLocks struct {
	mu    sync.Mutex
	queue []*keyLock
}

type keyLock struct {
	rows     map[*Table]*sparse.Rows
	released chan struct{}
}

// LockKeys waits until all earlier callers with one of the primary keys of rows have unlocked them.
// The lock is advisory, and local to c. The caller must not change rows.
func (c *Cluster) LockKeys(ctx context.Context, rows map[*Table]*sparse.Rows) (unlock func(), err error) {
	locks, own := &c.keyLocks, &keyLock{rows, make(chan struct{})}
	locks.mu.Lock()
	earlier := slices.Clone(locks.queue)
	locks.queue = append(locks.queue, own)
	locks.mu.Unlock()
	unlock = func() {
		locks.mu.Lock()
		defer locks.mu.Unlock()
		locks.queue = slices.DeleteFunc(locks.queue, func(l *keyLock) bool { return l == own })
		close(own.released)
	}
	for _, other := range earlier {
		if !own.overlaps(other) {
			continue
		}
		select {
		case <-other.released:
		case <-ctx.Done():
			unlock()
			return nil, ctx.Err()
		}
	}
	return unlock, nil
}

// overlaps reports whether two locks may share a key. Keys of two schemas can't be compared.
func (l *keyLock) overlaps(other *keyLock) bool {
	for t, rows := range l.rows {
		for u, otherRows := range other.rows {
			if t.ID == u.ID && (t.SchemaVersion != u.SchemaVersion || rows.SharesKey(otherRows)) {
				return true
			}
		}
	}
	return false
}
