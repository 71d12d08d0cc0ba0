package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/metasrv/metasrv/internal/diagnosis"
)

const (
	// maxStackBytes limits the stacks of all goroutines in the log, in bytes.
	maxStackBytes = 1 << 20
	// stackDumpTimeout is how long an aborted member may take to write the stacks.
	stackDumpTimeout = 10 * time.Second
)

// signals makes sure that a signal ends a member only by an orderly stop:
//
//   - SIGINT, SIGTERM and SIGPWR begin the stop by ending the context of the command. Repeating
//     them changes nothing.
//   - SIGABRT and the others in abortSignals write the stacks of all goroutines, and then begin the
//     stop. A second one ends the process at once, because the first one may have found it hanging.
//     Only SIGXCPU can be repeated, because the kernel sends it every second.
//   - SIGHUP and SIGQUIT let the member go on, and the other signals do nothing.
//
// SIGKILL can't be caught, nor can the signals 32 to 34, which belong to the C library. A fault of
// the process itself, such as an invalid address, still ends the process at once.
type signals struct {
	// hangups has an element if SIGHUP was received.
	hangups chan struct{}
	caught  chan os.Signal
	// aborts has the signals of abortSignals. They have their own channel, because a log that hangs
	// may block the goroutine that reads caught.
	aborts chan os.Signal
	// ended waits until both channels are read to their end.
	ended func()
}

// abortedError says that the member was told to abort. The exit code then signals a failure, so
// that a supervisor starts the member again.
type abortedError struct{ name string }

func (e *abortedError) Error() string { return "stopped because of " + e.name }

// stopSignals returns the signals that ask for an orderly stop. SIGPWR means that the power fails,
// or that a container ends. It exists on Linux only.
func stopSignals() []os.Signal {
	list := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if power := unix.SignalNum("SIGPWR"); power != 0 {
		list = append(list, power)
	}
	return list
}

// abortSignals returns the signals that are sent to a process that seems broken. The watchdog of
// systemd sends SIGABRT. SIGXCPU announces the end of the CPU time that the process may use. The
// others are for faults, but kill can send them too.
func abortSignals() []os.Signal {
	list := []os.Signal{
		syscall.SIGABRT, syscall.SIGXCPU, syscall.SIGSEGV, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGSYS,
	}
	if stack := unix.SignalNum("SIGSTKFLT"); stack != 0 { // on Linux only
		list = append(list, stack)
	}
	return list
}

// ignoredSignals returns the signals that do nothing but write a line to the log. The signals from
// 35 to 64 have no fixed meaning.
func ignoredSignals() []os.Signal {
	list := []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGVTALRM, syscall.SIGXFSZ, syscall.SIGIO}
	const first, last = 35, 64
	for sig := syscall.Signal(first); sig <= last; sig++ {
		list = append(list, sig)
	}
	return list
}

// catchSignals acts on signals until release is called. Stacks are written to w. The returned
// context ends with parent, or when a signal aborts the member.
func catchSignals(parent context.Context, w io.Writer, log *slog.Logger) (context.Context, *signals) {
	ctx, abort := context.WithCancelCause(parent)
	s := &signals{hangups: make(chan struct{}, 1), caught: make(chan os.Signal, 8), aborts: make(chan os.Signal, 8)}
	// By default, Go ends a process that writes to a broken pipe. That happens if the log collector
	// exits. A terminal may also pause processes in the background that write to it.
	signal.Ignore(syscall.SIGPIPE, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(s.caught, append(stopSignals(), syscall.SIGHUP, syscall.SIGQUIT)...)
	signal.Notify(s.caught, ignoredSignals()...)
	signal.Notify(s.aborts, abortSignals()...)
	var acting sync.WaitGroup
	acting.Go(func() {
		defer abort(nil)
		for sig := range s.aborts {
			signal.Reset(abortSignals()...) // the next one ends the process, except SIGXCPU
			dumpAndStop(w, log, signalName(sig), abort)
		}
	})
	acting.Go(func() { s.handle(w, log) })
	s.ended = acting.Wait
	return ctx, s
}

// dumpAndStop writes the stacks of all goroutines, and then calls stop. An orderly stop needs the
// log, too. So if the log hangs, the process ends after stackDumpTimeout.
func dumpAndStop(w io.Writer, log *slog.Logger, name string, stop context.CancelCauseFunc) {
	stacks := allStacks()
	hangs := time.AfterFunc(stackDumpTimeout, func() { os.Exit(exitFailed) }) //nolint:forbidigo // main would write to the log, too
	log.Error("the member was told to abort; the stacks of all goroutines follow, and then the member stops. Another such signal ends it at once",
		"signal", name)
	_, _ = w.Write(stacks) // nothing can be done about a closed terminal
	hangs.Stop()
	stop(&abortedError{name})
}

func (s *signals) handle(w io.Writer, log *slog.Logger) {
	stopping := false
	for caught := range s.caught {
		switch caught {
		case syscall.SIGHUP:
			select {
			case s.hangups <- struct{}{}:
			default: // the next reading sees all changes
			}
		case syscall.SIGQUIT:
			log.Info("the stacks of all goroutines follow, because of SIGQUIT; the member goes on")
			_, _ = w.Write(allStacks()) // nothing can be done about a closed terminal
		case os.Interrupt, syscall.SIGTERM, unix.SignalNum("SIGPWR"):
			if stopping {
				log.Warn("the member is stopping already; running requests get up to --shutdown-timeout")
			}
			stopping = true
		default:
			log.Info("received a signal that does nothing; to stop the member, send SIGTERM", "signal", signalName(caught))
		}
	}
}

// release ends the work of catchSignals. The member has ended in an orderly way, so the signals
// can't change the exit code any more.
func (s *signals) release() {
	signal.Ignore(append(stopSignals(), syscall.SIGHUP, syscall.SIGQUIT)...)
	signal.Ignore(ignoredSignals()...)
	signal.Ignore(abortSignals()...)
	signal.Stop(s.caught)
	signal.Stop(s.aborts)
	close(s.caught)
	close(s.aborts)
	s.ended()
}

// signalName returns the name of a signal that people know, such as SIGABRT.
func signalName(sig os.Signal) string {
	if number, ok := sig.(syscall.Signal); ok && unix.SignalName(number) != "" {
		return unix.SignalName(number)
	}
	return sig.String()
}

// allStacks returns the stacks of all goroutines as text, up to maxStackBytes.
func allStacks() []byte {
	var text bytes.Buffer
	if err := diagnosis.Stacks(&text); err != nil {
		return fmt.Appendln(nil, "the stacks can't be read:", err)
	}
	if left := text.Len() - maxStackBytes; left > 0 {
		text.Truncate(maxStackBytes)
		fmt.Fprintf(&text, "\n... and %d more bytes\n", left)
	}
	return text.Bytes()
}
