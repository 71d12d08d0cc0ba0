package suite

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// packages has the folder of each program, from the root of the repository.
var packages = map[string]string{
	"metasrv": "cmd/metasrv",
	"metactl": "cmd/metactl",
	"kv":      "examples/kv",
	"pebble":  "examples/pebble",
	"tsdb":    "examples/tsdb/cmd/tsdb",
}

// building keeps parallel tests from linking the same program at once.
var building sync.Mutex

// Programs returns a folder with the named programs: metasrv, metactl, kv, pebble or tsdb. make e2e
// builds them once, and names the folder in E2E_BIN. Without that variable, Programs builds them in
// bin/e2e.
func Programs(names ...string) (dir string, err error) {
	if dir = os.Getenv("E2E_BIN"); dir != "" {
		return dir, nil
	}
	building.Lock()
	defer building.Unlock()
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/metasrv/metasrv").Output()
	if err != nil {
		return "", fmt.Errorf("find the root of the repository: %w", err)
	}
	root := strings.TrimSpace(string(out))
	dir = filepath.Join(root, "bin", "e2e")
	for _, name := range names {
		build := exec.Command("go", "build", "-C", filepath.Join(root, packages[name]), "-o", dir+"/")
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %w\n%s", name, err, out)
		}
	}
	return dir, nil
}
