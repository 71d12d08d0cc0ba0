package store

import (
	"context"

	"github.com/metasrv/metasrv/router/partition"
)

// ErrOutdatedCopy means that a copy lacks writes that the replica has.
var ErrOutdatedCopy = errOutdatedSnapshot

// Use runs fn while the replica's file is in use, like a long count of rows.
func (r *Replica) Use(fn func()) error {
	return r.withFile(func(*sqliteFile) error {
		fn()
		return nil
	})
}

// InUse reports whether the replica's file is in use.
func (r *Replica) InUse() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.activeOps > 0
}

// PauseQueries makes the store count the maximum number of queries as waiting for their readers.
func (s *Store) PauseQueries() { s.blockedQueries.Store(maxBlockedQueries) }

// OccupySlots makes further queries of the replica wait until free is called.
func (r *Replica) OccupySlots() (free func()) {
	for range maxRunningQueries {
		r.querySlots <- struct{}{}
	}
	return func() {
		for range maxRunningQueries {
			<-r.querySlots
		}
	}
}

// FillStep runs one step of Fill with a limit of rows, and reports whether it was the last.
func (r *Replica) FillStep(ctx context.Context, sources []*Replica, keys *partition.Keys, rows int) (bool, error) {
	return fill{target: r, sources: sources, keys: keys, stepRows: rows}.step(ctx)
}
