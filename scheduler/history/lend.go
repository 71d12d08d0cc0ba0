package history

import (
	"time"

	"github.com/metasrv/metasrv"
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

// Table returns the histories of a table's regions, by the numbers of the regions. It returns nil
// if nothing is known of the table. The caller must not change them.
func (l Lent) Table(id metasrv.TableID) []*load.History {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	if t := l.store.tables[id]; t != nil {
		return t.histories
	}
	return nil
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
