package disk

// Lock is a channel-based mutex for holding across disk I/O. Create it with NewLock. A sync.Mutex
// would deadlock tests with a simulated slow disk, because synctest's clock doesn't advance while a
// goroutine waits for a mutex.
type Lock chan struct{}

// Lock blocks until it has acquired the lock.
func (l Lock) Lock() { l <- struct{}{} }

// Unlock releases the lock.
func (l Lock) Unlock() { <-l }

// NewLock returns an unlocked Lock.
func NewLock() Lock { return make(Lock, 1) }
