package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// process is a metasrv command that runs as a process of its own.
type process struct {
	*exec.Cmd
	t *testing.T
	// log reads standard error.
	log  *bufio.Scanner
	pipe io.Closer
}

func startProcess(t *testing.T, args ...string) *process {
	t.Helper()
	return startProgram(t, "metasrv", args...)
}

func startProgram(t *testing.T, program string, args ...string) *process {
	t.Helper()
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := &process{Cmd: exec.Command(program, args...), t: t, log: bufio.NewScanner(read), pipe: read}
	p.Stderr = write
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	_ = write.Close()
	t.Cleanup(func() {
		_ = read.Close()
		_ = p.Process.Kill() // it has ended, unless the test has failed
	})
	return p
}

// until reads the log until a line has a text, and returns the line.
func (p *process) until(text string) string {
	p.t.Helper()
	var seen strings.Builder
	for p.log.Scan() {
		if strings.Contains(p.log.Text(), text) {
			return p.log.Text()
		}
		seen.WriteString(p.log.Text() + "\n")
	}
	p.t.Fatalf("the log has no %q:\n%s", text, seen.String())
	return ""
}

func (p *process) signal(signals ...syscall.Signal) {
	p.t.Helper()
	for _, sig := range signals {
		if err := p.Process.Signal(sig); err != nil {
			p.t.Errorf("%s: %v", sig, err)
		}
	}
}

// interruptUntilExit sends SIGINT without a pause until the process exits, and returns its result.
func (p *process) interruptUntilExit() error {
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		for p.Process.Signal(os.Interrupt) == nil {
		}
	})
	return p.Wait()
}

// fillLog writes to the pipe of the log until the pipe is full.
func (p *process) fillLog() {
	p.t.Helper()
	fd, err := syscall.Open(fmt.Sprintf("/proc/%d/fd/2", p.Process.Pid), syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() { _ = syscall.Close(fd) }()
	for err == nil {
		_, err = syscall.Write(fd, make([]byte, os.Getpagesize()))
	}
	if !errors.Is(err, syscall.EAGAIN) {
		p.t.Fatal(err)
	}
}

func startMember(t *testing.T) *process {
	t.Helper()
	p := startProcess(t, "server", "--member-id", "m1", "--data-dir", t.TempDir(), "--initial-cluster-state", "new",
		"--grpc-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0")
	p.until("took over as metasrv leader")
	return p
}

// Most signals do nothing to a member. SIGINT and SIGTERM stop it in an orderly way, also if they
// are repeated. The end of the program that reads the log doesn't stop it, either.
func TestSignalsDoNotKillMembers(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	p := startMember(t)
	for _, sig := range ignoredSignals() {
		p.signal(sig.(syscall.Signal))
		p.until(signalName(sig))
	}
	p.signal(syscall.SIGPIPE, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGCHLD, syscall.SIGCONT, syscall.SIGURG, syscall.SIGWINCH, syscall.SIGPROF)
	p.signal(syscall.SIGHUP)
	p.until("read the configuration again")
	p.signal(syscall.SIGQUIT)
	p.until("goroutine profile")
	_ = p.pipe.Close()
	p.signal(syscall.SIGQUIT, syscall.SIGHUP) // both write to the broken pipe
	if err := p.interruptUntilExit(); err != nil {
		t.Errorf("the member did not stop in an orderly way: %v", err)
	}
}

// stoppingMember is a program that catches signals as a member does, and stops at the first one.
const stoppingMember = "stopping-member"

func stopAtFirstSignal() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, caught := catchSignals(ctx, io.Discard, slog.New(slog.DiscardHandler))
	defer caught.release()
	_, _ = os.Stderr.WriteString("started\n")
	<-ctx.Done()
}

// A signal that arrives while a member releases its handlers doesn't change the exit code. The
// window is short, so the test stops many processes.
func TestLateSignalsDoNotKillMembers(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	for range 50 {
		p := startProgram(t, stoppingMember)
		p.until("started")
		if err := p.interruptUntilExit(); err != nil {
			t.Fatalf("the process ended with %v", err)
		}
	}
}

// The end of a terminal sends SIGHUP. It ends "metasrv dev" in an orderly way.
func TestTerminalOfDevEnds(t *testing.T) {
	suite.E2E(t)
	t.Setenv("TMPDIR", t.TempDir())
	// Under nohup, the tests ignore SIGHUP, and a new process would inherit that.
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGHUP)
	defer signal.Stop(caught)
	p := startProcess(t, "dev", "--grpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--log-level", "info")
	p.until("took over as metasrv leader")
	p.signal(syscall.SIGHUP)
	for p.log.Scan() {
	}
	if err := p.Wait(); err != nil {
		t.Errorf("the member did not stop in an orderly way: %v", err)
	}
}

// SIGABRT, which the watchdog of systemd sends, also stops a member in an orderly way. The exit
// code signals a failure, so systemd starts the member again.
func TestAbortedMemberStopsInOrder(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	p := startMember(t)
	p.signal(syscall.SIGABRT)
	for _, text := range []string{"signal=SIGABRT", "goroutine profile", "server.(*Server).Wait", "msg=stopping", "metasrv: stopped because of SIGABRT"} {
		p.until(text)
	}
	if _ = p.Wait(); p.ProcessState.ExitCode() != exitFailed {
		t.Errorf("the member ended with %s", p.ProcessState)
	}
}

// If nobody reads the log, its pipe is full, and an orderly stop would wait forever. SIGABRT then
// stops the member without one.
func TestMemberWithAHangingLogCanBeAborted(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	p := startMember(t)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = p.Wait()
	}()
	p.fillLog()
	p.signal(syscall.SIGQUIT) // its stacks block the goroutine that acts on most signals
	p.signal(syscall.SIGABRT)
	select {
	case <-ended:
	case <-time.After(2 * time.Minute):
		t.Fatal("the member still runs")
	}
	if p.ProcessState.ExitCode() != exitFailed {
		t.Errorf("the member ended with %s", p.ProcessState)
	}
}

// hangingMember is a program that catches signals as a member does, but doesn't stop.
const hangingMember = "hanging-member"

func hang() {
	_, _ = catchSignals(context.Background(), os.Stderr, slog.New(slog.NewTextHandler(os.Stderr, nil)))
	_, _ = os.Stderr.WriteString("started\n")
	if len(os.Args) > 1 {
		var none map[string]*process
		none["m1"].t = nil
	}
	select {}
}

// A second signal of the same kind ends a member that can't stop.
func TestHangingMemberCanBeAborted(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	for _, sig := range abortSignals() {
		t.Run(signalName(sig), func(t *testing.T) {
			t.Parallel()
			p := startProgram(t, hangingMember)
			p.until("started")
			p.signal(sig.(syscall.Signal))
			p.until("goroutine profile")
			if sig == syscall.SIGXCPU { // the kernel repeats it
				p.signal(syscall.SIGXCPU, syscall.SIGABRT)
			} else {
				p.signal(sig.(syscall.Signal))
			}
			for p.log.Scan() {
			}
			// The Go runtime ends a process with the code 2 after a fatal signal.
			if _ = p.Wait(); p.ProcessState.ExitCode() != 2 {
				t.Errorf("the process ended with %s", p.ProcessState)
			}
		})
	}
}

// A fault of the process itself is no orderly stop.
func TestFaultEndsAMember(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	p := startProgram(t, hangingMember, "fault")
	p.until("started")
	p.until("[signal SIGSEGV")
	for p.log.Scan() {
	}
	if _ = p.Wait(); p.ProcessState.ExitCode() != 2 {
		t.Errorf("the process ended with %s", p.ProcessState)
	}
}
