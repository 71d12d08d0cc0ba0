package main

import (
	"errors"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// sources has the code of files, without the package clause.
type sources map[string]string

var release = sources{
	"a/a.go":               `type Node struct{ ID int }; func (*Node) Stop() {}`,
	"b/b.go":               `import "m/a"; func Open() *a.Node`,
	"pb/pb_grpc.pb.go":     `type StoreClient interface{ Get() }`,
	"pb/pb.go":             `type OtherClient interface{ List() }`,
	"internal/c/c.go":      `func Private()`,
	"examples/tsdb/d/d.go": `const Limit = 1`,
}

// repository writes the release with changed files to a new folder.
func repository(t *testing.T, changed sources) string {
	t.Helper()
	files := fstest.MapFS{
		"go.mod":               {Data: []byte("module m\ngo 1.27")},
		"examples/tsdb/go.mod": {Data: []byte("module tsdb\ngo 1.27")},
	}
	for _, layer := range []sources{release, changed} {
		for name, code := range layer {
			files[name] = &fstest.MapFile{Data: []byte("package " + path.Base(path.Dir(name)) + ";" + code)}
		}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestChanges(t *testing.T) {
	moved := func(code string) sources {
		return sources{"a/a.go": `import "m/internal/c"; type Node = c.Member`, "internal/c/c.go": code}
	}
	released := repository(t, nil)
	for name, test := range map[string]struct {
		changed sources
		want    string // empty for a compatible change
	}{
		"new name":               {sources{"a/new.go": `func New()`}, ""},
		"removed name":           {sources{"b/b.go": ``}, "m/b.Open: removed"},
		"removed in the example": {sources{"examples/tsdb/d/d.go": ``}, "tsdb/d.Limit: removed"},
		"other result type":      {sources{"b/b.go": `type Node struct{ ID int }; func (*Node) Stop() {}; func Open() *Node`}, "m/b.Open: changed"},
		"renamed type":           {sources{"a/a.go": `type Node = Member; type Member struct{ ID int }; func (*Member) Stop() {}`}, ""},
		"moved type":             {moved(`type Member struct{ ID int }; func (*Member) Stop() {}`), ""},
		"moved without a method": {moved(`type Member struct{ ID int }`), "(*m/a.Node).Stop: removed"},
		"moved without a field":  {moved(`type Member struct{}; func (*Member) Stop() {}`), "m/a.Node.ID: removed"},
		"new RPC":                {sources{"pb/pb_grpc.pb.go": `type StoreClient interface{ Get(); Put() }`}, ""},
		"removed RPC":            {sources{"pb/pb_grpc.pb.go": `type StoreClient interface{}`}, "m/pb.StoreClient.Get: removed"},
		"new interface method":   {sources{"pb/pb.go": `type OtherClient interface{ List(); Put() }`}, "m/pb.OtherClient.Put: added"},
	} {
		t.Run(name, func(t *testing.T) {
			var wantErr error
			if test.want != "" {
				wantErr = errIncompatible
			}
			var out strings.Builder
			err := run([]string{repository(t, test.changed), released}, "", &out)
			if !errors.Is(err, wantErr) || !strings.Contains(out.String(), " "+test.want) {
				t.Errorf("got error %v and\n%swant %q", err, &out, test.want)
			}
		})
	}
}

func TestExceptionAppliesToOneRelease(t *testing.T) {
	current, first, second := repository(t, sources{"b/b.go": ``}), repository(t, nil), repository(t, nil)
	exception := filepath.Base(first) + " m/b.Open: removed"
	for released, want := range map[string]error{first: nil, second: errIncompatible} {
		if err := run([]string{current, released}, exception, t.Output()); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	for _, dirs := range [][]string{{current, first, second}, {current, second, first}} {
		if err := run(dirs, exception, t.Output()); !errors.Is(err, errIncompatible) {
			t.Errorf("with both releases: got %v, want %v", err, errIncompatible)
		}
	}
}

func TestNewPackages(t *testing.T) {
	added := sources{
		"later/p.go": ``, "client/p.go": ``, "client/p/p.go": ``, "proto/p/p.go": ``, "examples/tsdb/proto/p/p.go": ``,
		"a/internal/p.go": ``, "examples/tsdb/internal/p/p.go": ``, "cmd/main/p.go": ``, "tests/p_test.go": ``,
	}
	first, second := repository(t, nil), repository(t, sources{"later/p.go": ``})
	if err := run([]string{repository(t, added), second, first}, "", t.Output()); err != nil {
		t.Error(err)
	}

	refused := map[string]string{"a/client/p.go": "m/a/client", "clients/p.go": "m/clients", "examples/tsdb/p/p.go": "tsdb/p", "examples/tsdb/p.go": "tsdb"}
	for file := range refused {
		added[file] = ``
	}
	var out strings.Builder
	if err := run([]string{repository(t, added), second}, "", &out); !errors.Is(err, errNewPackage) {
		t.Errorf("got %v, want %v", err, errNewPackage)
	}
	for _, pkg := range refused {
		if !strings.Contains(out.String(), "\n"+pkg+" is a new public package") {
			t.Errorf("%s is not named in\n%s", pkg, &out)
		}
	}
}
