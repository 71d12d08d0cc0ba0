package local

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Steps prints the steps of a run. Each line begins with the time since the start.
type Steps struct {
	mu    sync.Mutex
	out   io.Writer
	start time.Time
}

// NewSteps returns Steps that begin now.
func NewSteps(out io.Writer) *Steps { return &Steps{out: out, start: time.Now()} }

// Print prints one step.
func (s *Steps) Print(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, "%7.2fs  %s\n", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...))
}

// firstNotice is the delay until Waiting prints its first message. The delay then grows by
// noticeFactor.
const (
	firstNotice  = 2 * time.Second
	noticeFactor = 4
)

// Waiting prints what the run is waiting for, if done is not called soon. It repeats that at
// growing intervals.
func (s *Steps) Waiting(what string) (done func()) {
	ended := make(chan struct{})
	var noticing sync.WaitGroup
	noticing.Go(func() {
		for pause := firstNotice; ; pause *= noticeFactor {
			select {
			case <-ended:
				return
			case <-time.After(pause):
				s.Print("waiting for %s", what)
			}
		}
	})
	return func() {
		close(ended)
		noticing.Wait()
	}
}

// Plain prints lines without a time.
func (s *Steps) Plain(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprint(s.out, text)
}

// Fail prints the error that ended the run.
func (s *Steps) Fail(err error) { s.Print("FAILED: %v", err) }
