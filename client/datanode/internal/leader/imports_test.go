package leader

import (
	"go/build"
	"slices"
	"strings"
	"testing"
)

// tools/lint/purity finds clocks, goroutines, channels and I/O. This test also keeps out locks.
func TestImportsOnlyValues(t *testing.T) {
	allowed := []string{"cmp", "errors", "fmt", "math", "slices", "strings", "time", "google.golang.org/protobuf/proto", "github.com/metasrv/metasrv"}
	pkg, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pkg.Imports {
		if !slices.Contains(allowed, path) && !strings.HasPrefix(path, "github.com/metasrv/metasrv/proto/") {
			t.Errorf("the rules import %s", path)
		}
	}
}
