package source

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// read parses files whose text lacks the package clause, and has ~ for the import prefix.
func read(files map[string]string) (Tree, error) {
	root := fstest.MapFS{}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte("package p\n" + strings.ReplaceAll(text, "~", ImportPrefix))}
	}
	return Read(root)
}

func TestDistance(t *testing.T) {
	tree, err := read(map[string]string{
		"error.go":          "",
		"kv/kv.go":          `import ("~"; "~/deleted")`,
		"kv/kv_test.go":     `import "~/fake"; var _, _ = "../docs/*.md", filepath.Join("..", "golden", v, "log")`,
		"fake/fake.go":      "",
		"fake/fake_test.go": `var _ = filepath.Join("..", name)`,
		"server/server.go":  `import "~/kv"`,
		"example/go.mod":    "",
		"example/main.go":   `import "~/server"`,
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file, input string
		want        int
	}{
		{"kv/kv.go", "kv.test", 0},
		{"error.go", "example", 3},
		{"deleted/file.go", "server", 2},
		{"server/server.go", "kv.test", Unaffected},
		{"fake/fake.go", "kv.test", 1},
		{"fake/fake.go", "server.test", Unaffected},
		{"kv/kv_test.go", "kv", Unaffected},
		{"kv/testdata/a/b.go", "kv.test", 0},
		{"kv/static/page.html", "server", 1},
		{"kv/DESIGN.md", "kv", Unaffected},
		{"kv/DESIGN.md", "..test", 0},
		{"docs/kv.md", "kv.test", 0},
		{"docs/kv.md", "fake.test", Unaffected},
		{"golden/v1/log", "kv.test", 0},
		{"python/node.py", "python", 0},
		{"python/node.py", "kv", Unaffected},
	} {
		if got := tree.Change([]string{c.file}).Distance(c.input); got != c.want {
			t.Errorf("from %s to %s: %d, want %d", c.file, c.input, got, c.want)
		}
	}
}

func TestSuites(t *testing.T) {
	tree, err := read(map[string]string{
		"a_test.go":                 "func TestMain(){}; func Testify(){}; func FuzzA(){}; func TestB(){suite.E2E(t)}; func TestC(){suite.Simulation(t)}",
		"cmd/metasrv/e2e/a_test.go": "func TestD(){}",
	})
	if err != nil {
		t.Fatal(err)
	}
	want := []Test{
		{"FuzzA", "a_test.go", Unit, false},
		{"TestB", "a_test.go", E2E, true},
		{"TestC", "a_test.go", Simulations, true},
		{"TestD", "cmd/metasrv/e2e/a_test.go", E2E, true},
	}
	if got := slices.Concat(tree["."].Tests, tree["cmd/metasrv/e2e"].Tests); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	_, err = read(map[string]string{"a_test.go": "func start(){suite.E2E(t)}"})
	if err == nil || !strings.Contains(err.Error(), "a_test.go: start is not a test") {
		t.Errorf("a marker in a helper: %v", err)
	}
}

func TestDefaultSuites(t *testing.T) {
	for file, want := range map[string]Suite{
		"client/datanode/write_test.go":           Unit,
		"server/regionsim/a_test.go":              Scenarios,
		"examples/tsdb/cmd/tsdb/a_test.go":        Unit,
		"examples/tsdb/store/released_test.go":    Unit,
		"examples/tsdb/store/a_test.go":           TSDB,
		"examples/tsdb/frontend/a_test.go":        E2E,
		"examples/tsdb/frontend/engine/a_test.go": TSDB,
	} {
		if got := defaultSuiteOf(file); got != want {
			t.Errorf("%s is in %s, want %s", file, got, want)
		}
	}
}

func TestReadChange(t *testing.T) {
	for text, valid := range map[string]bool{
		"go.mod":                    true,
		"\ufeffgo.mod\r\n":          true,
		"\n ./go.mod \n":            true,
		"/repository/go.mod\n":      false,
		"../go.mod\n":               false,
		"\xff\xfeg\x00o\x00.\x00\n": false,
	} {
		list := filepath.Join(t.TempDir(), "changed.txt")
		if err := os.WriteFile(list, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		change, err := Tree{}.ReadChange(list)
		if (err == nil) != valid || valid && !change.Touches("go.mod") {
			t.Errorf("%q: got %v, %v", text, change, err)
		}
	}
}
