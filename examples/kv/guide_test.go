package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/internal/ports"
)

// blocksOfGuide returns the code blocks of the guide in one language.
func blocksOfGuide(t *testing.T, language string) (blocks []string) {
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(read(t, "../../docs/building-a-database.md"), -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestGuideHasTheWholeProgram(t *testing.T) {
	_, main, _ := strings.Cut(read(t, "main.go"), "\n")
	if diff := cmp.Diff(read(t, "store.go")+"\n"+main, strings.Join(blocksOfGuide(t, "go"), "\n")); diff != "" {
		t.Error(diff)
	}
}

// The commands run as they are pasted, without pauses, but on free ports.
func TestCommandsOfTheGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds programs")
	}
	dir := t.TempDir()
	addrs, err := ports.ReserveAddrs(5)
	if out, failed := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", dir, ".", "../../cmd/metasrv").CombinedOutput(); err != nil || failed != nil {
		t.Fatalf("%v, %v: %s", err, failed, out)
	}
	script := strings.NewReplacer(
		"metasrv dev", fmt.Sprintf("./metasrv dev --grpc-addr %s --http-addr %s >&2", addrs[0], addrs[1]),
		"./kv", "./kv -metasrv "+addrs[0], "127.0.0.1:4001", addrs[3], "127.0.0.1:4002", addrs[4], "127.0.0.1:4003", addrs[2],
	).Replace(blocksOfGuide(t, "sh")[1])
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", "trap 'kill -9 $(jobs -p); wait' EXIT\n"+script)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	if out, err := cmd.Output(); string(out) != "red\n" || err != nil {
		t.Errorf("got %q, %v", out, err)
	}
}
