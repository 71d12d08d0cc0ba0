package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
)

// runTests runs go test in all modules at once, so that no module waits for the last test of
// another.
func runTests(ctx context.Context, tree source.Tree, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("ci test", flag.ContinueOnError)
	suite := flags.String("suite", string(source.Unit), "the `suite` to run: test, e2e, slow-e2e, scenarios, simulations, tsdb-tests, unmarked or all")
	modules := flags.String("modules", ".", "the `folders` of the modules")
	packages := flags.String("packages", "./...", "the `patterns` of the packages, from the folder of each module")
	changed := flags.String("changed", "", "run only the tests that the files in this `list` can affect")
	limited := flags.Bool("sample", false, "with -changed, run a sample of the tests that are nearest to the change")
	if err := flags.Parse(args); err != nil {
		return err
	}
	dirs, patterns := strings.Fields(*modules), strings.Fields(*packages)
	for _, pattern := range patterns {
		if len(selectSuite(tree, allSuites, dirs, []string{pattern})) == 0 {
			return fmt.Errorf("%s matches no package with tests: name it from the folder of its module (%s)", pattern, *modules)
		}
	}
	selected := selectSuite(tree, source.Suite(*suite), dirs, patterns)
	if *changed != "" {
		change, err := tree.ReadChange(*changed)
		if err != nil {
			return err
		}
		selected = selected.affectedBy(change)
		total := selected.count()
		if *limited {
			selected = selected.sample(change)
		}
		fmt.Fprintf(out, "running %d of the %d tests that the change can affect\n", selected.count(), total)
	}

	r := &report{out: out, verbose: slices.Contains(flags.Args(), "-v"), running: map[string][]string{}, firstErrors: map[string]string{}}
	errs := make([]error, len(dirs))
	var wg sync.WaitGroup
	for i, dir := range dirs {
		if own := selected.ofModule(path.Clean(dir)); len(own) > 0 {
			wg.Go(func() { errs[i] = goTest(ctx, dir, own.arguments(flags.Args()), r) })
		}
	}
	wg.Wait()
	r.printSummary()
	if *changed == "" && len(r.passed)+len(r.failed)+len(r.skipped) == 0 {
		const targets = "make test, make e2e, make slow-e2e, make scenarios, make simulations and make tsdb-tests"
		errs = append(errs, fmt.Errorf("no test of the suite %q has run: each test is in one of %s", *suite, targets))
	}
	return errors.Join(errs...)
}

func goTest(ctx context.Context, module string, args []string, r *report) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-json"}, args...)...)
	cmd.Dir, cmd.Stderr = module, os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	for lines := bufio.NewReader(stdout); err == nil; {
		var line []byte
		line, err = lines.ReadBytes('\n')
		r.add(line)
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("go test in the module %q: %w", module, err)
	}
	return nil
}
