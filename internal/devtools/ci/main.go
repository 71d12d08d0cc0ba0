// Command ci runs tests and chooses stages for the Makefile and .ci/run. Run it in the root of the
// repository.
//
//	ci test [FLAG...] [-- FLAG OF GO TEST...]  runs a suite of tests in several modules
//	ci plan CHANGED                            prints the stages that a change needs
//
// CHANGED is a file with the output of .ci/changed.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	tree, err := source.Read(os.DirFS("."))
	switch {
	case err != nil:
		return err
	case len(args) > 0 && args[0] == "test":
		return runTests(ctx, tree, args[1:], out)
	case len(args) == 2 && args[0] == "plan":
		return printPlan(tree, args[1], out)
	}
	return errors.New("usage: ci test [FLAG...], or ci plan CHANGED")
}
