package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// binary is the metasrv program that all tests start. metactl is the operator's tool.
var binary, metactl string

func TestMain(m *testing.M) {
	if os.Getenv(filterVar) != "" {
		fmt.Fprintln(os.Stderr, execFiltered())
		os.Exit(1)
	}
	if os.Getenv(expensiveLoadVar) != "" {
		if err := sendExpensiveLoad(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if flag.Parse(); testing.Short() {
		fmt.Println("skipped with -short: these tests build the programs and run them as processes")
		return
	}
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	dir, err := os.MkdirTemp("", "metasrv-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer func() { _ = os.RemoveAll(dir) }()
	binary, metactl = filepath.Join(dir, "metasrv"), filepath.Join(dir, "metactl")
	build := exec.Command("go", "build", "-o", dir+"/", "..", "../../metactl")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build metasrv and metactl: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}
