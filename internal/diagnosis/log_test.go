package diagnosis

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestLogKeepsTheLastLines(t *testing.T) {
	const maxBytes = 1000
	l := NewLogBuffer(maxBytes)
	logger := slog.New(slog.NewTextHandler(l, nil))
	for i := range 500 {
		logger.Info("line", "number", i)
		lines := strings.Split(strings.TrimSuffix(string(l.Lines()), "\n"), "\n")
		for j, line := range lines {
			if want := fmt.Sprintf("number=%d", i+1-len(lines)+j); !strings.HasSuffix(line, want) {
				t.Fatalf("after line %d, line %d of %d is %q, want %s", i, j, len(lines), line, want)
			}
		}
		if used := cap(l.earlier) + cap(l.recent); used > maxBytes {
			t.Fatalf("after line %d, the log uses %d bytes", i, used)
		}
	}
	if kept := len(l.Lines()); kept < maxBytes/3 {
		t.Errorf("only %d bytes are kept", kept)
	}
}

func TestLogCutsLongLines(t *testing.T) {
	l := NewLogBuffer(100)
	line := append(bytes.Repeat([]byte("x"), 1000), '\n')
	if n, err := l.Write(line); n != len(line) || err != nil {
		t.Errorf("writing %d bytes returns %d, %v", len(line), n, err)
	}
	if _, err := l.Write([]byte("next\n")); err != nil {
		t.Error(err)
	}
	if got, want := string(l.Lines()), strings.Repeat("x", 49)+"\nnext\n"; got != want {
		t.Errorf("the lines are %q, want %q", got, want)
	}
}

func BenchmarkLog(b *testing.B) {
	l, line := NewLogBuffer(DefaultLogBytes), append(bytes.Repeat([]byte("x"), 200), '\n')
	for b.Loop() {
		_, _ = l.Write(line)
	}
}
