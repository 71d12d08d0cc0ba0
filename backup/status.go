package backup

import (
	"slices"
	"time"
)

// Status is what a Schedule has learned in its last attempt to save a backup.
type Status struct {
	// Files has the backups of the cluster, oldest first. The caller must not modify it.
	Files []File
	// ListedAt is zero until the store has been listed.
	ListedAt time.Time
	// Err is nil unless the last attempt has failed.
	Err error
}

// Status returns the status of the schedule. It doesn't call the store, which may hang.
func (s *Schedule) Status() (status Status) {
	if listing := s.listing.Load(); listing != nil {
		status = *listing
	}
	if err := s.lastErr.Load(); err != nil {
		status.Err = *err
	}
	return status
}

// recordListing remembers the files of the given cluster for Status.
func (s *Schedule) recordListing(files []File, cluster uint64) {
	own := slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.ClusterID != cluster })
	s.listing.Store(&Status{Files: own, ListedAt: time.Now()})
}
