package logstore

// markBlocking marks raft's main goroutine as blocked on a disk write. The caller must call end
// after the write.
func (s *Store) markBlocking() (end func()) {
	s.blocking.Store(true)
	select {
	case s.blocked <- struct{}{}:
	default: // the previous signal was not received yet
	}
	return func() { s.blocking.Store(false) }
}

// IsBlocking reports whether raft's main goroutine is blocked writing received entries to disk. The
// member's term and vote can't change during that time.
func (s *Store) IsBlocking() bool { return s.blocking.Load() }

// Blocked returns a channel that receives a value when IsBlocking becomes true.
func (s *Store) Blocked() <-chan struct{} { return s.blocked }
