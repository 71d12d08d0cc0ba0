// Package proc runs servers as child processes, for tests, benchmarks and demonstrations. It writes
// their output to log files, and reports their use of CPU and memory.
package proc

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is a started child process.
type Process struct {
	Name string
	// Log is the path of the file with the output of the process.
	Log string
	// StopTimeout is how long Stop waits until it kills the process.
	StopTimeout time.Duration

	cmd  *exec.Cmd
	done chan struct{}
	err  error
	// logStart is the offset in Log at which the output of this process begins.
	logStart int64
	// killed and stopped record the calls of Kill and Stop.
	killed, stopped atomic.Bool
}

// ExitError describes a process that exited without a call of Kill or Stop.
type ExitError struct {
	Name  string
	State *os.ProcessState
	// Output is the whole output of the process.
	Output string
}

// tailLines is the number of trailing log lines that error messages include.
const tailLines = 8

// panicLine matches the line that begins the stack traces of a Go program.
var panicLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// Error implements error. The text has the exit status and the last lines of the output.
func (e *ExitError) Error() string {
	return fmt.Sprintf("%s ended by itself (%s); its last lines:\n%s", e.Name, e.State, tail(e.Output))
}

// tail returns the last lines of an output. If a panic message precedes those lines, tail
// includes it.
func tail(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	last := strings.Join(lines[max(0, len(lines)-tailLines):], "\n")
	if reason := panicLine.FindString(output); !strings.Contains(last, reason) {
		return reason + "\n…\n" + last
	}
	return last
}

// Config holds the options for Start.
type Config struct {
	// Dir and Name determine the log file, Dir/Name.log, to which the output is appended.
	Dir, Name string
	// Pipe makes the parent write the log file, so that a simulated full disk in the child doesn't
	// affect logging.
	Pipe bool
	// Start, if set, is called in place of the command's Start method.
	Start func() error
}

// Start starts cmd. On Linux, the child is killed when this program exits.
func Start(cmd *exec.Cmd, cfg Config) (*Process, error) {
	p := &Process{Name: cfg.Name, Log: filepath.Join(cfg.Dir, cfg.Name+".log"), StopTimeout: 15 * time.Second, cmd: cmd, done: make(chan struct{})}
	file, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if p.logStart, err = file.Seek(0, io.SeekEnd); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	cmd.Stdout = file
	if cfg.Pipe { // package exec creates a pipe for a writer that is not an *os.File
		cmd.Stdout = struct{ io.Writer }{file}
	}
	cmd.Stderr = cmd.Stdout
	KillWithParent(cmd)
	if cfg.Start == nil {
		cfg.Start = cmd.Start
	}
	started := make(chan error)
	go func() {
		// Keep this OS thread alive until the child exits, because Pdeathsig fires when the
		// starting thread exits (golang/go#27505).
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- cfg.Start()
		p.err = cmd.Wait() // returns at once if the command didn't start
		_ = file.Close()
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	return p, nil
}

// PID returns the id of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process exits.
func (p *Process) Done() <-chan struct{} { return p.done }

// State waits for the process to exit, and returns its exit status.
func (p *Process) State() *os.ProcessState {
	<-p.done
	return p.cmd.ProcessState
}

// CheckRunning returns an error with the last log lines if the process has exited, and nil
// otherwise.
func (p *Process) CheckRunning() error {
	if p.Exited() {
		return p.exitError()
	}
	return nil
}

// Wait waits for the process to exit. It returns nil if Kill or Stop caused the exit, and otherwise
// describes the exit. A crash just before Kill is still reported.
func (p *Process) Wait() *ExitError {
	<-p.done
	if p.stopped.Load() || p.killed.Load() && p.wasKilledBy(syscall.SIGKILL) {
		return nil
	}
	return p.exitError()
}

func (p *Process) exitError() *ExitError {
	return &ExitError{Name: p.Name, State: p.cmd.ProcessState, Output: p.Output()}
}

// wasKilledBy reports whether the given signal terminated the process.
func (p *Process) wasKilledBy(signal syscall.Signal) bool {
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return status.Signaled() && status.Signal() == signal
}

// Output returns the part of the log that this process has written.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(p.logStart, int64(len(text))):])
}

// Tail returns the last lines of the output.
func (p *Process) Tail() string { return tail(p.Output()) }

// Signal sends a signal to the process.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill kills the process, like kill -9.
func (p *Process) Kill() {
	if p.Exited() {
		return
	}
	p.killed.Store(true)
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Pause stops the process until Resume is called, like SIGSTOP.
func (p *Process) Pause() { _ = p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (p *Process) Resume() { _ = p.cmd.Process.Signal(syscall.SIGCONT) }

// Stop sends SIGTERM, and kills the process if it doesn't exit within StopTimeout.
func (p *Process) Stop() error {
	if p.Exited() {
		return nil
	}
	p.stopped.Store(true)
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		// Accept termination by SIGTERM, because a starting process may not have installed its
		// handler yet.
		if p.err != nil && !p.wasKilledBy(syscall.SIGTERM) {
			return fmt.Errorf("%s, asked to stop, ended with %w; its last lines:\n%s", p.Name, p.err, p.Tail())
		}
		return nil
	case <-time.After(p.StopTimeout):
		p.Kill()
		return fmt.Errorf("%s did not stop within %s", p.Name, p.StopTimeout)
	}
}
