package local

import (
	"os"
	"testing"
	"time"
)

// TestFillDisk checks that a process can't write to files while its disk is full. Its output must
// still reach the log.
func TestFillDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a process")
	}
	if !CanFillDisk {
		t.Skip("this system can't limit another process")
	}
	dir := t.TempDir()
	// The kernel also sends the signal SIGXFSZ. Go programs ignore it, and the shell must do so,
	// too.
	p, err := Start(dir, "writer", "/bin/sh", nil, "-c",
		`trap "" XFSZ; while sleep 0.02; do if echo x 2>/dev/null >"$0/file"; then echo written; else echo refused; fi; done`, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	for _, step := range []struct {
		full bool
		want string
	}{{false, "written"}, {true, "refused"}, {false, "written"}} {
		if err := p.FillDisk(step.full); err != nil {
			t.Fatal(err)
		}
		awaitLine(t, p.Log, step.want)
	}
}

// awaitLine waits until the last line of a file is want.
func awaitLine(t *testing.T, path, want string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		text, err := os.ReadFile(path)
		if err == nil && len(text) > len(want) && string(text[len(text)-len(want)-1:]) == want+"\n" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the last line is not %q (%v):\n%s", want, err, text)
		}
	}
}
