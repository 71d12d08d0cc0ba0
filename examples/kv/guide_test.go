package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/internal/devtools/doctest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

const mainGuide, sharedGuide = "../../docs/building-a-database.md", "../../docs/shared-storage.md"

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The later blocks of the guide belong to examples/stock.
func TestGuideHasTheWholeProgram(t *testing.T) {
	_, main, _ := strings.Cut(read(t, "main.go"), "\n")
	if diff := cmp.Diff(read(t, "store.go")+"\n"+main, strings.Join(doctest.Blocks(t, mainGuide, "go")[:3], "\n")); diff != "" {
		t.Error(diff)
	}
}

// The commands run as they are pasted, without pauses, but on free ports.
func TestCommandsOfTheGuide(t *testing.T) {
	suite.E2E(t)
	blocks := doctest.Blocks(t, mainGuide, "sh")
	t.Run("kv", func(t *testing.T) { runCommands(t, blocks[1], "^red\n$") })
	t.Run("shared", func(t *testing.T) { runCommands(t, doctest.Blocks(t, sharedGuide, "sh")[0], "^red\n$") })
	t.Run("pebble", func(t *testing.T) { runCommands(t, blocks[3], "\napple\tgreen\nplum\tblue\n") })
}

func TestCreationChoosesAmongStores(t *testing.T) {
	suite.E2E(t)
	runCommands(t, `metasrv dev --data-dir metasrv 2> metasrv.log &
./kv -id 1 -addr 127.0.0.1:4001 -store a serve 2> 1.log &
./kv -id 2 -addr 127.0.0.1:4002 -store b serve 2> 2.log &
for i in $(seq 600); do grep -qs registered 1.log && grep -qs registered 2.log && break; sleep 0.1; done
./kv -store-id $(cat b/store-id) create-shared fruit
ls -d */*/catalog`, `^b/\d+/catalog\n$`)
}

func runCommands(t *testing.T, commands, wantPattern string) {
	t.Parallel()
	bin, err := suite.Programs("metasrv", "metactl", "kv", "pebble")
	if err != nil {
		t.Fatal(err)
	}
	addrs, err := ports.ReserveAddrs(5)
	if err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer(
		"metasrv dev", fmt.Sprintf("%q/metasrv dev --grpc-addr %s --http-addr %s >&2", bin, addrs[0], addrs[1]),
		"./kv", fmt.Sprintf("%q/kv -metasrv %s", bin, addrs[0]),
		"pebble", fmt.Sprintf("%q/pebble -metasrv %s", bin, addrs[0]),
		"metactl", fmt.Sprintf("%q/metactl --endpoints %s", bin, addrs[0]),
		"127.0.0.1:4001", addrs[3], "127.0.0.1:4002", addrs[4], "127.0.0.1:4003", addrs[2],
	).Replace(commands)
	out, code := doctest.StartShell(t, t.TempDir()).Run("set -e\n" + script)
	if !regexp.MustCompile(wantPattern).MatchString(out) || code != 0 {
		t.Errorf("got %q, exit code %d", out, code)
	}
}
