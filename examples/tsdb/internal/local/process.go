package local

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is a started program of the cluster.
type Process struct {
	Name string
	// Log is the path of the file with the output of the process.
	Log string
	// Patience is how long Stop waits until it kills the process.
	Patience time.Duration

	cmd  *exec.Cmd
	done chan struct{}
	err  error
	// logStart is the offset in Log at which the output of this process begins.
	logStart int64
	// killed and stopped record the calls of Kill and Stop.
	killed, stopped atomic.Bool
}

// Exit describes a process that has ended by itself.
type Exit struct {
	Name  string
	State *os.ProcessState
	// Output is the whole output of the process.
	Output string
}

// tailLines is the number of lines of output in an error.
const tailLines = 8

// panicLine matches the line that begins the stack traces of a Go program.
var panicLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// Error implements error. The text has the exit status and the last lines of the output.
func (e *Exit) Error() string {
	return fmt.Sprintf("%s ended by itself (%s); its last lines:\n%s", e.Name, e.State, tail(e.Output))
}

// tail returns the last lines of an output. If stack traces have displaced the reason of a panic
// from them, the reason comes first.
func tail(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	last := strings.Join(lines[max(0, len(lines)-tailLines):], "\n")
	if reason := panicLine.FindString(output); !strings.Contains(last, reason) {
		return reason + "\n…\n" + last
	}
	return last
}

// Start starts a program with additional environment variables. The output is appended to a file in
// dir. That works even while FillDisk keeps the process from writing to files.
func Start(dir, name, bin string, environment []string, args ...string) (*Process, error) {
	p := &Process{Name: name, Log: filepath.Join(dir, name+".log"), Patience: stopTimeout, done: make(chan struct{})}
	file, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if p.logStart, err = file.Seek(0, io.SeekEnd); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	// With a writer that is not an *os.File, the process writes to a pipe, and this program writes
	// the file.
	output := struct{ io.Writer }{file}
	p.cmd = exec.Command(bin, args...)
	p.cmd.Stdout, p.cmd.Stderr = output, output
	p.cmd.Env = append(os.Environ(), environment...)
	endWithParent(p.cmd)
	if err := p.cmd.Start(); err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() {
		p.err = p.cmd.Wait()
		_ = file.Close()
		close(p.done)
	}()
	return p, nil
}

// PID returns the id of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running returns an error if the process has ended. The error has the last lines of its log.
func (p *Process) Running() error {
	if p.hasEnded() {
		return p.exit()
	}
	return nil
}

// Wait waits until the process has ended. It returns nil if Kill or Stop has ended the process. A
// process that ends just before Kill has ended by itself.
func (p *Process) Wait() *Exit {
	<-p.done
	if p.stopped.Load() || p.killed.Load() && p.endedBy(syscall.SIGKILL) {
		return nil
	}
	return p.exit()
}

func (p *Process) exit() *Exit {
	return &Exit{Name: p.Name, State: p.cmd.ProcessState, Output: p.output()}
}

// endedBy reports whether a signal has ended the process.
func (p *Process) endedBy(signal syscall.Signal) bool {
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return status.Signaled() && status.Signal() == signal
}

// output returns the part of the log that this process has written.
func (p *Process) output() string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(p.logStart, int64(len(text))):])
}

// Kill kills the process, like kill -9.
func (p *Process) Kill() {
	if p.hasEnded() {
		return
	}
	p.killed.Store(true)
	_ = p.cmd.Process.Kill()
	<-p.done
}

func (p *Process) hasEnded() bool {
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

// stopTimeout is the usual Patience.
const stopTimeout = 15 * time.Second

// Stop asks the process to end. It kills the process if it doesn't end within Patience.
func (p *Process) Stop() error {
	if p.hasEnded() {
		return nil
	}
	p.stopped.Store(true)
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		// If the process was still starting, it may have ended by the signal itself.
		if p.err != nil && !p.endedBy(syscall.SIGTERM) {
			return fmt.Errorf("%s, asked to stop, ended with %w; its last lines:\n%s", p.Name, p.err, tail(p.output()))
		}
		return nil
	case <-time.After(p.Patience):
		p.Kill()
		return fmt.Errorf("%s did not stop within %s", p.Name, p.Patience)
	}
}
