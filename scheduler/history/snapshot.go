package history

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Snapshot is a read-only, copy-on-write view of the region histories. Histories obtained from it
// don't change until Release.
type Snapshot struct{ store *Store }

// Snapshot opens a read-only view of the histories without blocking writers. Call Release soon,
// because updates are copy-on-write while a snapshot is open.
func (s *Store) Snapshot() Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openSnapshots++
	return Snapshot{s}
}

// Table returns the load histories of the given table's regions in route order, or nil for an
// unknown table. The caller must not modify them.
func (s Snapshot) Table(id metasrv.TableID) []*load.History {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if t := s.store.tables[id]; t != nil {
		return t.histories
	}
	return nil
}

// Histories is like Table, but orders the result by index. Use it if the route may have changed
// since loads were last recorded.
func (s Snapshot) Histories(id metasrv.TableID, index router.RegionIndex) []*load.History {
	return s.InheritedHistories(id, index, nil)
}

// HasHistorySince reports whether the load history of the regions is up to date, and begins at or
// before from.
func (s Snapshot) HasHistorySince(from time.Time) bool {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.store.lastWindowEnd > 0 && !s.store.stale && s.store.since <= from.Unix()
}

// Release closes the snapshot. Histories obtained from it must not be used afterwards.
func (s Snapshot) Release() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.store.openSnapshots--
}
