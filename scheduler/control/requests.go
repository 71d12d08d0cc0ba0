package control

import "sync"

// inFlightRequests tracks the in-flight requests of a term, so that Term.End can wait for them.
type inFlightRequests struct {
	mu      sync.Mutex
	ended   bool
	running sync.WaitGroup
}

// Join registers an in-flight request, such as a heartbeat, that End must wait for. It returns
// false if the term has ended. Otherwise the caller must call Leave when the request completes.
func (t *Term) Join() bool {
	t.requests.mu.Lock()
	defer t.requests.mu.Unlock()
	if t.requests.ended {
		return false
	}
	t.requests.running.Add(1)
	return true
}

// Leave marks a request registered by Join as complete.
func (t *Term) Leave() { t.requests.running.Done() }

// End makes later calls of Join fail, and waits for the in-flight requests to complete.
func (t *Term) End() {
	t.requests.mu.Lock()
	t.requests.ended = true
	t.requests.mu.Unlock()
	t.requests.running.Wait()
}
