package main

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// The control sequences that a terminal gets from metactl top.
const (
	enterAltScreen = "\x1b[?1049h\x1b[?25l"
	leaveAltScreen = "\x1b[?25h\x1b[?1049l"
	cursorHome     = "\x1b[H"
	clearLine      = "\x1b[K"
	clearBelow     = "\x1b[J"
)

// screenText is a terminal that counts its refreshes.
type screenText struct {
	mu     sync.Mutex
	text   bytes.Buffer
	paints int
	want   int
	seen   chan struct{} // closed after the wanted number of refreshes
}

func (s *screenText) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.paints += bytes.Count(b, []byte(cursorHome)); s.paints >= s.want && s.seen != nil {
		close(s.seen)
		s.seen = nil
	}
	return s.text.Write(b)
}

func (s *screenText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// Ctrl-C ends the command with success and restores the terminal. Errors in between are shown on
// the screen.
func TestTopOnATerminal(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	timeout := shortTimeout.String()
	c := startCluster(t, "healthy")
	defer c.stop()
	seen := make(chan struct{})
	out := &screenText{want: 3, seen: seen}
	env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: out, TerminalSize: func() (int, int, bool) { return 50, 20, true }})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, env, []string{"top", "--interval", "200ms", "--timeout", timeout, "--endpoints", c.members[0].addr}, noVariables)
	}()
	<-seen
	c.members[0].stop()
	for deadline := time.Now().Add(2 * ctltest.Timeout); !strings.Contains(out.String(), "NOT UP TO DATE"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the screen doesn't say that nobody responds:\n%q", out.String())
		}
	}
	cancel()
	if code := <-ended; code != 0 {
		t.Errorf("it ended with %d:\n%s", code, out.String())
	}
	text := out.String()
	if !strings.HasPrefix(text, enterAltScreen) || !strings.HasSuffix(text, leaveAltScreen) {
		t.Errorf("the terminal is left as %q", text[max(0, len(text)-50):])
	}
	plain := strings.NewReplacer(enterAltScreen, "", leaveAltScreen, "", cursorHome, "\r\n", clearLine, "", clearBelow, "").Replace(text)
	for line := range strings.SplitSeq(plain, "\r\n") {
		if len([]rune(line)) > 50 || strings.Contains(line, "\x1b") {
			t.Errorf("a line is too long: %q", line)
		}
	}
}

// If the output is no terminal, each refresh follows the previous one.
func TestTopOverAPipe(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &pipe{lines: make(chan string, 100)}
	env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: out})
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, env, []string{"top", "--interval", "200ms", "--endpoints", c.members[0].addr}, noVariables)
	}()
	for range 2 {
		if text := <-out.lines; strings.Contains(text, "\x1b") || !strings.HasSuffix(text, "\n\n") {
			t.Errorf("written %q", text)
		}
	}
	cancel()
	if code := <-ended; code != 0 {
		t.Errorf("it ended with %d", code)
	}
}

type pipe struct{ lines chan string }

func (p *pipe) Write(b []byte) (int, error) {
	select {
	case p.lines <- string(b):
		return len(b), nil
	default:
		return 0, fmt.Errorf("nobody reads")
	}
}
