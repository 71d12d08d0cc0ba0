package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// blockOfGuide returns the guide's code block in a language.
func blockOfGuide(t *testing.T, language string) string {
	page, err := os.ReadFile("../../docs/sharding-a-service.md")
	must(t, err)
	_, rest, _ := strings.Cut(string(page), "```"+language+"\n")
	block, _, _ := strings.Cut(rest, "```")
	return block
}

func TestGuideHasTheWholeProgram(t *testing.T) {
	file, err := os.ReadFile("main.go")
	must(t, err)
	_, program, _ := strings.Cut(string(file), "\n")
	if diff := cmp.Diff(program, blockOfGuide(t, "go")); diff != "" {
		t.Error(diff)
	}
}

// The commands run as they are pasted, but on free ports.
func TestCommandsOfTheGuide(t *testing.T) {
	suite.E2E(t)
	bin, err := suite.Programs("metasrv")
	must(t, err)
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", dir+"/shards").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	addrs, err := ports.ReserveAddrs(2)
	must(t, err)
	script := strings.NewReplacer(
		"metasrv dev", fmt.Sprintf("%q/metasrv dev --grpc-addr %s --http-addr %s >&2", bin, addrs[0], addrs[1]),
		"./shards", "./shards -metasrv "+addrs[0],
	).Replace(blockOfGuide(t, "sh"))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", "trap 'set +e; kill -9 $(jobs -p); wait; tail *.log >&2' EXIT\n"+script)
	cmd.Dir, cmd.Stderr, cmd.Cancel = dir, t.Output(), func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if out, err := cmd.Output(); string(out) != "shard 0 token 2\nshard 0 token 3\n" || err != nil {
		t.Errorf("got %q, %v", out, err)
	}
}
