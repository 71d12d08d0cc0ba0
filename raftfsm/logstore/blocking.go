package logstore

// markRaftBlocked marks raft's main goroutine as blocked on a disk write. The caller must call end
// after the write.
func (s *Store) markRaftBlocked() (end func()) {
	s.blocking.Store(true)
	select {
	case s.blocked <- struct{}{}:
	default: // the previous signal was not received yet
	}
	return func() { s.blocking.Store(false) }
}

// IsRaftBlockedOnWrite reports whether raft's main goroutine is blocked writing received entries to
// disk. The member's term and vote can't change during that time.
func (s *Store) IsRaftBlockedOnWrite() bool { return s.blocking.Load() }

// RaftBlockedEvents returns a channel that receives a value when IsRaftBlockedOnWrite becomes true.
func (s *Store) RaftBlockedEvents() <-chan struct{} { return s.blocked }
