package store

import (
	"context"
	"time"
)

// retiredQueryTimeout is how long queries may go on after the drop of a sealed replica.
const retiredQueryTimeout = 5 * time.Minute

// retire deletes the files of a sealed replica, but lets running queries finish on their open
// descriptors. A frontend can't continue half a result on the regions that replace this one.
func (s *Store) retire(r *Replica) error {
	drained := r.rejectNewOperations()
	if err := s.folder.remove(r.name); err != nil {
		return err
	}
	s.background.Go(func() {
		select {
		case <-drained:
		case <-s.closed.Done():
		case <-time.After(retiredQueryTimeout):
		}
		_ = r.drainAndClose(context.Background()) // the files are gone
	})
	return nil
}

// isClosing reports whether the replica rejects new operations.
func (r *Replica) isClosing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closing
}
