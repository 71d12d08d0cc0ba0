// Purity is a linter that finds nondeterminism in the code that applies raft commands: clocks,
// random numbers, I/O, goroutines, channels, map iteration and floating-point arithmetic.
//
//	bin/purity ./...
//
// It checks each function or closure that takes a state.Tx or returns a state.Applier, and all
// code of the module that such a function refers to. A call of one of the module's interfaces
// reaches every implementation. It also checks the whole of the packages in purePackages.
//
// It doesn't follow a function value that other code has stored, or a library's call of a method
// such as String. It ignores tests and generated files.
//
// To exempt a line that is in fact deterministic, put a comment with the reason above it:
//
//	//purity:allow every option is held to the same rule, and the error names none
package main

import (
	"fmt"
	"io"
	"os"
)

func main() { os.Exit(run(".", os.Args[1:], os.Stderr)) }

// run checks the packages that match patterns in dir, and returns the exit code.
func run(dir string, patterns []string, stderr io.Writer) int {
	p, err := load(dir, patterns)
	if err != nil {
		fmt.Fprintln(stderr, "purity:", err)
		return 2
	}
	findings := p.check()
	for _, finding := range findings {
		fmt.Fprintln(stderr, finding)
	}
	if len(findings) > 0 {
		return 1
	}
	return 0
}
