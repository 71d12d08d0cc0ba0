package store

import (
	"context"
	"errors"

	"modernc.org/sqlite"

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

// TakePagesRead returns how often queries have fetched a page since the last call.
func (r *Replica) TakePagesRead(ctx context.Context) (pages int, err error) {
	conn, err := r.file.reader.Conn(ctx)
	if err != nil {
		return 0, err
	}
	err = conn.Raw(func(c any) error {
		hits, _, err := c.(sqlite.DBStatus).Status(sqlite.DBStatusCacheHit, true)
		misses, _, failed := c.(sqlite.DBStatus).Status(sqlite.DBStatusCacheMiss, true)
		pages = hits + misses
		return errors.Join(err, failed)
	})
	return pages, errors.Join(err, conn.Close())
}
