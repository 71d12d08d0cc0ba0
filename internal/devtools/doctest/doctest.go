// Package doctest reads the code blocks of the manual, and runs their commands for tests.
package doctest

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// sessionTimeout ends a shell whose command hangs.
const sessionTimeout = 5 * time.Minute

// Blocks returns the code blocks of a Markdown file in one language. There must be at least one.
func Blocks(t *testing.T, file, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(text, -1) {
		blocks = append(blocks, string(match[1]))
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no code block in %s", file, language)
	}
	return blocks
}

// Shell is a bash session, which keeps its variables and background jobs between commands.
type Shell struct {
	t         *testing.T
	commands  io.Writer
	exitCodes io.Reader
}

// StartShell starts a session in dir. The session and its jobs end with the test. A failed test
// prints the ends of the files *.log in dir.
func StartShell(t *testing.T, dir string) *Shell {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), sessionTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	commands, err := cmd.StdinPipe()
	must(t, err)
	exitCodes, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = commands.Close()
		_ = cmd.Wait() // Run has reported an early end
	})
	s := &Shell{t: t, commands: commands, exitCodes: exitCodes}
	s.Run("trap 'set +e; kill -9 $(jobs -p); wait; tail *.log >&2' EXIT")
	return s
}

// Run returns the standard output of commands, and the last exit code. It fails the test if the
// shell ends, as after an error under "set -e".
func (s *Shell) Run(commands string) (output string, exitCode int) {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "stdout")
	_, err := fmt.Fprintf(s.commands, "{\n%s\n} < /dev/null > %q; echo $?\n", commands, file)
	must(s.t, err)
	_, ended := fmt.Fscanln(s.exitCodes, &exitCode)
	out, err := os.ReadFile(file)
	if ended != nil {
		s.t.Fatalf("the shell ended during:\n%s\nafter the output:\n%s", commands, out)
	}
	must(s.t, err)
	return string(out), exitCode
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
