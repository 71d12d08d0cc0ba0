package datanode

import "time"

// watchDisk polls the disk's health, and triggers an immediate heartbeat whenever the disk fails or
// recovers.
func (s *Service) watchDisk() {
	ticker := time.NewTicker(healthCheckInterval)
	defer ticker.Stop()
	failed := false
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
			if now := s.store.ProbeDiskIfFailed() != nil; now != failed {
				failed = now
				s.registration.Beat()
			}
		}
	}
}
