package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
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
	dir, err := suite.Programs("metasrv", "metactl")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binary, metactl = filepath.Join(dir, "metasrv"), filepath.Join(dir, "metactl")
	m.Run()
}
