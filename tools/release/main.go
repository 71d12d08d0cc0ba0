// Command release tags a commit as a release of both modules, metasrv and the example database
// tsdb:
//
//	make release VERSION=v0.5.0
//
// The example's go.mod has a replace directive for metasrv, which go install rejects. So the
// example's tag points to an extra commit, on no branch, whose go.mod requires the released
// version. Nothing is pushed.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"golang.org/x/mod/semver"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// run creates the release tags for HEAD of the current repository.
func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) != 1 || semver.Canonical(args[0]) != args[0] || semver.Major(args[0]) > "v1" {
		return errors.New("name the version, such as v0.5.0")
	}
	version, repo := args[0], repository{dir: "."}
	top, err := repo.git(ctx, "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	repo.dir = top
	head, err := repo.git(ctx, "rev-parse", "HEAD")
	if err != nil {
		return err
	}
	if err := repo.checkNumber(ctx, head, version); err != nil {
		return err
	}
	tags := []string{version, exampleDir + "/" + version}
	if found, err := repo.git(ctx, append([]string{"tag", "--list"}, tags...)...); err != nil || found != "" {
		return errors.Join(err, fmt.Errorf("there is a tag %s already", strings.ReplaceAll(found, "\n", " and ")))
	}
	ofExample, err := repo.commitExampleVersionPin(ctx, head, version)
	if err != nil {
		return err
	}
	for i, commit := range []string{head, ofExample} {
		if _, err := repo.git(ctx, "tag", "--annotate", "--message", "metasrv "+version, tags[i], commit); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(out, "tagged %s and %s; publish them:\n  git push origin %[1]s %s\n", tags[0], tags[1])
	return err
}
