package control

import "sync"

// inFlightRequests tracks the in-flight requests of a term, so that Term.End can wait for them.
type inFlightRequests struct {
	mu      sync.Mutex
	ended   bool
	running sync.WaitGroup
}

// BeginRequest registers an in-flight request, such as a heartbeat, that End must wait for. It
// returns false if the term has ended. Otherwise the caller must call EndRequest when the request
// completes.
func (t *Term) BeginRequest() bool {
	t.requests.mu.Lock()
	defer t.requests.mu.Unlock()
	if t.requests.ended {
		return false
	}
	t.requests.running.Add(1)
	return true
}

// EndRequest marks a request registered by BeginRequest as complete.
func (t *Term) EndRequest() { t.requests.running.Done() }

// End makes later calls of BeginRequest fail, and waits for the in-flight requests to complete.
func (t *Term) End() {
	t.requests.mu.Lock()
	t.requests.ended = true
	t.requests.mu.Unlock()
	t.requests.running.Wait()
}
