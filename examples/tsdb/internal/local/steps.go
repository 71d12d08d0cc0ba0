package local

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// StepPrinter prints progress messages, each prefixed with the elapsed time.
type StepPrinter struct {
	mu    sync.Mutex
	out   io.Writer
	start time.Time
}

// NewStepPrinter returns a printer that writes to out and measures elapsed time from this call.
func NewStepPrinter(out io.Writer) *StepPrinter { return &StepPrinter{out: out, start: time.Now()} }

// Print prints one progress message.
func (s *StepPrinter) Print(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, "%7.2fs  %s\n", time.Since(s.start).Seconds(), fmt.Sprintf(format, args...))
}

// firstWaitMessageDelay is the delay before the first "waiting for" message. Each later delay is
// waitMessageBackoffFactor times longer.
const (
	firstWaitMessageDelay    = 2 * time.Second
	waitMessageBackoffFactor = 4
)

// ReportWaiting prints "waiting for <what>" at growing intervals until done is called.
func (s *StepPrinter) ReportWaiting(what string) (done func()) {
	ended := make(chan struct{})
	var noticing sync.WaitGroup
	noticing.Go(func() {
		for pause := firstWaitMessageDelay; ; pause *= waitMessageBackoffFactor {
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

// PrintRaw prints text without the elapsed time prefix.
func (s *StepPrinter) PrintRaw(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprint(s.out, text)
}

// PrintFailure prints the error that ended the run.
func (s *StepPrinter) PrintFailure(err error) { s.Print("FAILED: %v", err) }

// ExitInterrupted is the usual exit code of a program that was ended by Ctrl-C.
const ExitInterrupted = 130

// Finish returns the exit code of a run that has ended with err. It prints an error as a failure,
// unless the run was interrupted.
func (s *StepPrinter) Finish(err error, interrupted bool) int {
	switch {
	case err == nil:
		return 0
	case interrupted:
		s.Print("interrupted")
		return ExitInterrupted
	}
	s.PrintFailure(err)
	return 1
}
