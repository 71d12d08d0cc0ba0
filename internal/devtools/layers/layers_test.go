package layers

import (
	_ "embed"
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

const repository = "../../.."

var (
	update    = flag.Bool("update", false, "write docs/packages.md")
	loadGraph = sync.OnceValues(func() (Graph, error) { return Load(repository) })

	//go:embed layers.txt
	tableText string
)

func load(t *testing.T) (*Table, Graph) {
	t.Helper()
	table, err := Parse(tableText)
	if err != nil {
		t.Fatalf("layers.txt: %v", err)
	}
	g, err := loadGraph()
	if err != nil {
		t.Fatal(err)
	}
	return table, maps.Clone(g)
}

func TestLayers(t *testing.T) {
	table, g := load(t)
	for _, problem := range table.Check(g) {
		t.Errorf("internal/devtools/layers/layers.txt: %s", problem)
	}
}

func TestPackageList(t *testing.T) {
	const page = "../../../docs/packages.md"
	table, g := load(t)
	want, err := table.Page(g, os.DirFS(repository))
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Error("docs/packages.md is out of date: run make docs")
	}
}

func wantProblem(t *testing.T, problems []string, want string) {
	t.Helper()
	if !slices.ContainsFunc(problems, func(problem string) bool { return strings.Contains(problem, want) }) {
		t.Errorf("got %q, want a problem with %q", problems, want)
	}
}

func TestPlantedImportsAreCaught(t *testing.T) {
	for _, test := range []struct{ from, to, want string }{
		{".", "google.golang.org/protobuf/proto", "Root must never link Third-party"},
		{"catalog", "google.golang.org/grpc/codes", "Domain may not import GRPC"},
		{"server", "go.etcd.io/bbolt", "Server may not import Raft"},
		{"scheduler/moves", "raftfsm", "Loops must never link Raft: scheduler/moves -> raftfsm -> github.com/hashicorp/raft"},
		{"google.golang.org/grpc", "go.etcd.io/bbolt", "Client must never link Raft: client -> google.golang.org/grpc -> go.etcd.io/bbolt"},
		{"internal/tokentext", "catalog", "Client must never link Domain: client -> internal/tokentext -> catalog"},
		{"internal/objectlog", "internal/bucket", "never link S3: client/datanode/replicated -> internal/objectlog -> internal/bucket -> "},
		{"server", "client", "Server may not import Client"},
		{"console", "router", "Console may not import Domain"},
		{"examples/pebble", "internal/dial", "Examples may not import Basics"},
		{"examples/tsdb/store", "internal/objectlog", "Examples may not import"},
		{"cmd/metactl", "server", "Metactl may not import Server"},
		{"server/internal/admit", "server/internal/member", "only earlier rows: server/internal/admit -> server/internal/member"},
		{"server/internal/api/store", "server/internal/api/locks", "only earlier rows: server/internal/api/store -> "},
		{"server", "internal/devtools/seed", "Metasrv must never link Testing: cmd/metasrv -> server -> internal/devtools/seed"},
		{"deploy/controller", "client/clienttest", "Controller must never link Fixtures"},
		{"client/clienttest", "server", "Fixtures must never link Server"},
		{"client/frontend", "client/datanode/replicatedtest", "Client must never link Server"},
		{"client/datanode/replicated", "client/datanode/replicatedtest", "Replication must never link Server"},
		{"client/datanode/shared/s3", "client/datanode/replicatedtest", "Bucket must never link Server"},
		{"examples/kv", "client/datanode/replicatedtest", "Examples must never link Server"},
		{"client", "internal/tracing", "Client must never link internal/tracing"},
		{"internal/unlisted", ".", "internal/unlisted is in no layer"},
	} {
		table, g := load(t)
		g[test.from] = Package{Imports: union(g[test.from].Imports, []string{test.to})}
		wantProblem(t, table.Check(g), test.want)
	}
}

func TestPlantedImportsOfTestsAreCaught(t *testing.T) {
	table, g := load(t)
	g["router"] = Package{TestImports: []string{"server", "github.com/hashicorp/raft/bench"}}
	problems := table.Check(g)
	wantProblem(t, problems, "the tests of Domain may not import Server")
	wantProblem(t, problems, "the tests of Domain may not import Raft")
}

func TestStaleNamesAreCaught(t *testing.T) {
	table, g := load(t)
	delete(g, "auth")
	problems := table.Check(g)
	wantProblem(t, problems, "auth in line")
	wantProblem(t, problems, "names auth, which is neither a layer nor a package")
}

func TestInvalidTables(t *testing.T) {
	for text, want := range map[string]string{
		"catalog":                    "line 1: the row is in no layer",
		"layer A":                    "line 1: a layer needs",
		"library raft a.org/raft":    "line 1: a library needs",
		"layer A One.\nlayer A Two.": "line 2: a layer needs",
	} {
		if _, err := Parse(text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
