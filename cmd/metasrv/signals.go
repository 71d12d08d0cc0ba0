package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/metasrv/metasrv/internal/diagnosis"
)

const (
	// maxStackBytes limits the size of a goroutine dump in the log.
	maxStackBytes = 1 << 20
	// stackDumpTimeout limits the time for writing the goroutine dump after an abort signal.
	stackDumpTimeout = 10 * time.Second
)

// signalHandler handles OS signals, so that they stop a member only through a graceful shutdown:
//
//   - SIGINT, SIGTERM and SIGPWR start the shutdown by cancelling the command's context. Repeating
//     them has no effect.
//   - SIGABRT and the other abortSignals dump all goroutines, and then start the shutdown. A second
//     abort signal kills the process, in case the shutdown hangs. SIGXCPU is exempt, because the
//     kernel repeats it every second.
//   - SIGHUP triggers a reload, and SIGQUIT dumps all goroutines. Other signals are ignored.
//
// SIGKILL and the C library's signals 32 to 34 can't be caught. A real fault, such as an invalid
// memory access, still crashes the process.
type signalHandler struct {
	// hangups receives a value on SIGHUP. Signals that arrive in quick succession are coalesced.
	hangups chan struct{}
	caught  chan os.Signal
	// aborts receives the abortSignals. It is a separate channel, because a blocked log write may
	// stall the goroutine that handles the other signals.
	aborts chan os.Signal
	// waitForHandlers waits for both signal handler goroutines to exit.
	waitForHandlers func()
}

// abortSignalError reports that a signal such as SIGABRT stopped the member. It causes a non-zero
// exit code, so that a supervisor restarts the member.
type abortSignalError struct{ name string }

func (e *abortSignalError) Error() string { return "stopped because of " + e.name }

// stopSignals returns the signals that trigger a graceful shutdown. On Linux they include SIGPWR,
// which announces a power failure or a container shutdown.
func stopSignals() []os.Signal {
	list := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if power := unix.SignalNum("SIGPWR"); power != 0 {
		list = append(list, power)
	}
	return list
}

// abortSignals returns the signals that trigger a goroutine dump followed by a shutdown. systemd's
// watchdog sends SIGABRT, and the kernel sends SIGXCPU at the CPU time limit. Fault signals such as
// SIGSEGV arrive here only if another process sends them.
func abortSignals() []os.Signal {
	list := []os.Signal{
		syscall.SIGABRT, syscall.SIGXCPU, syscall.SIGSEGV, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGSYS,
	}
	if stack := unix.SignalNum("SIGSTKFLT"); stack != 0 { // on Linux only
		list = append(list, stack)
	}
	return list
}

// ignoredSignals returns the signals that are only logged, including the real-time signals 35 to
// 64.
func ignoredSignals() []os.Signal {
	list := []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGVTALRM, syscall.SIGXFSZ, syscall.SIGIO}
	const first, last = 35, 64
	for sig := syscall.Signal(first); sig <= last; sig++ {
		list = append(list, sig)
	}
	return list
}

// catchSignals handles signals until release is called. Goroutine dumps go to w. The returned
// context is cancelled when parent is cancelled or an abort signal arrives.
func catchSignals(parent context.Context, w io.Writer, log *slog.Logger) (context.Context, *signalHandler) {
	ctx, abort := context.WithCancelCause(parent)
	s := &signalHandler{hangups: make(chan struct{}, 1), caught: make(chan os.Signal, 8), aborts: make(chan os.Signal, 8)}
	// Ignore SIGPIPE, so that the member survives the exit of its log collector. Ignore SIGTTIN and
	// SIGTTOU, so that a terminal can't suspend a background member.
	signal.Ignore(syscall.SIGPIPE, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(s.caught, append(stopSignals(), syscall.SIGHUP, syscall.SIGQUIT)...)
	signal.Notify(s.caught, ignoredSignals()...)
	signal.Notify(s.aborts, abortSignals()...)
	var acting sync.WaitGroup
	acting.Go(func() {
		defer abort(nil)
		for sig := range s.aborts {
			signal.Reset(abortSignals()...) // a second signal is fatal, except SIGXCPU
			dumpStacksAndStop(w, log, signalName(sig), abort)
		}
	})
	acting.Go(func() { s.handle(w, log) })
	s.waitForHandlers = acting.Wait
	return ctx, s
}

// dumpStacksAndStop writes a goroutine dump, and then calls stop. If logging blocks for
// stackDumpTimeout, it exits the process, because a graceful shutdown would block on the log too.
func dumpStacksAndStop(w io.Writer, log *slog.Logger, name string, stop context.CancelCauseFunc) {
	stacks := allStacks()
	hangs := time.AfterFunc(stackDumpTimeout, func() { os.Exit(exitFailed) }) //nolint:forbidigo // main would write to the log, too
	log.Error("the member was told to abort; the stacks of all goroutines follow, and then the member stops. Another such signal ends it at once",
		"signal", name)
	_, _ = w.Write(stacks) // nothing can be done about a closed terminal
	hangs.Stop()
	stop(&abortSignalError{name})
}

func (s *signalHandler) handle(w io.Writer, log *slog.Logger) {
	stopping := false
	for caught := range s.caught {
		switch caught {
		case syscall.SIGHUP:
			select {
			case s.hangups <- struct{}{}:
			default: // a reload is already pending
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

// release stops the signal handlers after shutdown. Later signals are discarded, so that they can't
// change the exit code.
func (s *signalHandler) release() {
	// signal.Ignore would race with a signal that is being delivered: the Go runtime then takes the
	// default action, which kills the process.
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, syscall.SIGHUP, syscall.SIGQUIT)
	signal.Notify(discarded, slices.Concat(stopSignals(), ignoredSignals(), abortSignals())...)
	signal.Stop(s.caught)
	signal.Stop(s.aborts)
	close(s.caught)
	close(s.aborts)
	s.waitForHandlers()
}

// signalName returns the conventional name of sig, such as SIGABRT.
func signalName(sig os.Signal) string {
	if number, ok := sig.(syscall.Signal); ok && unix.SignalName(number) != "" {
		return unix.SignalName(number)
	}
	return sig.String()
}

// allStacks returns the stacks of all goroutines as text, up to maxStackBytes.
func allStacks() []byte {
	var text bytes.Buffer
	if err := diagnosis.WriteStacks(&text); err != nil {
		return fmt.Appendln(nil, "the stacks can't be read:", err)
	}
	if left := text.Len() - maxStackBytes; left > 0 {
		text.Truncate(maxStackBytes)
		fmt.Fprintf(&text, "\n... and %d more bytes\n", left)
	}
	return text.Bytes()
}
