package history

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Lent gives access to the histories of all regions, without copies. They don't change while they
// are lent.
type Lent struct{ store *Store }

// Lend returns access to the histories. The caller must call Return soon, because new observations
// need copies until then. Other readers don't wait meanwhile.
func (s *Store) Lend() Lent {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lent++
	return Lent{s}
}

// Table returns the histories of a table's regions, in the order of the route. It returns nil
// if nothing is known of the table. The caller must not change them.
func (l Lent) Table(id metasrv.TableID) []*load.History {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	if t := l.store.tables[id]; t != nil {
		return t.histories
	}
	return nil
}

// Histories is like Table, but returns the histories at the positions of an index. The route may
// have changed since the last load was recorded.
func (l Lent) Histories(id metasrv.TableID, index router.RegionIndex) []*load.History {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	stored := l.store.tables[id]
	if stored == nil {
		return nil
	}
	t := *stored
	if !t.index.Equal(index) {
		t.reindex(index)
	}
	return t.histories
}

// Observed reports whether the load of the regions is known from a time on, or from earlier.
func (l Lent) Observed(from time.Time) bool {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	return l.store.observed > 0 && !l.store.stale && l.store.since <= from.Unix()
}

// Return ends the access. Histories from Table must not be used after it.
func (l Lent) Return() {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	l.store.lent--
}
