package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/internal/devtools/doctest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

const guide = "../../docs/sharding-a-service.md"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestGuideHasTheWholeProgram(t *testing.T) {
	file, err := os.ReadFile("main.go")
	must(t, err)
	_, program, _ := strings.Cut(string(file), "\n")
	if diff := cmp.Diff(program, doctest.Blocks(t, guide, "go")[0]); diff != "" {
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
	).Replace(doctest.Blocks(t, guide, "sh")[0])
	out, code := doctest.StartShell(t, dir).Run("set -e\n" + script)
	if out != "shard 0 token 2\nshard 0 token 3\n" || code != 0 {
		t.Errorf("got %q, exit code %d", out, code)
	}
}
