package history

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Snapshot gives read-only access to the histories of all regions, without copying them. A history
// that it has returned doesn't change until Release.
type Snapshot struct{ store *Store }

// Snapshot returns read-only access to the histories. It blocks nobody. Call Release soon: until
// then, each update copies the history that it changes.
func (s *Store) Snapshot() Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openSnapshots++
	return Snapshot{s}
}

// Table returns the histories of a table's regions, in the order of the route. It returns nil
// if nothing is known of the table. The caller must not change them.
func (s Snapshot) Table(id metasrv.TableID) []*load.History {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if t := s.store.tables[id]; t != nil {
		return t.histories
	}
	return nil
}

// Histories is like Table, but returns the histories at the positions of an index. The route may
// have changed since the last load was recorded.
func (s Snapshot) Histories(id metasrv.TableID, index router.RegionIndex) []*load.History {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	stored := s.store.tables[id]
	if stored == nil {
		return nil
	}
	t := *stored
	if !t.index.Equal(index) {
		t.reindex(index)
	}
	return t.histories
}

// Observed reports whether the load history of the regions is up to date, and begins at or before
// from.
func (s Snapshot) Observed(from time.Time) bool {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.store.lastWindowEnd > 0 && !s.store.stale && s.store.since <= from.Unix()
}

// Release ends the access. Histories from Table must not be used after it.
func (s Snapshot) Release() {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.store.openSnapshots--
}
