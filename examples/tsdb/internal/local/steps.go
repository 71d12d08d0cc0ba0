package local

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Steps prints progress messages, each prefixed with the elapsed time.
type Steps struct {
	mu    sync.Mutex
	out   io.Writer
	start time.Time
}

// NewSteps returns a printer that writes to out and measures elapsed time from this call.
func NewSteps(out io.Writer) *Steps { return &Steps{out: out, start: time.Now()} }

// Print prints one progress message.
func (s *Steps) Print(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, "%7.2fs  %s\n", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...))
}

// firstNotice is the delay before the first "waiting for" message. Each later delay is noticeFactor
// times longer.
const (
	firstNotice  = 2 * time.Second
	noticeFactor = 4
)

// Waiting prints "waiting for <what>" at growing intervals until done is called.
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

// Plain prints text without the elapsed time prefix.
func (s *Steps) Plain(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprint(s.out, text)
}

// Fail prints the error that ended the run.
func (s *Steps) Fail(err error) { s.Print("FAILED: %v", err) }
