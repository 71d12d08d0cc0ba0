package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// repository is a git repository.
type repository struct {
	dir string
	// env lists extra environment variables for git.
	env []string
}

// git runs a git command and returns its output without the last line break.
func (r repository) git(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = r.dir, append(os.Environ(), r.env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// checkout extracts commit into a new folder. It returns a copy of r that uses a separate git index
// for these files.
func (r repository) checkout(ctx context.Context, commit, folder string) (repository, error) {
	r.env = append(slices.Clip(r.env), "GIT_INDEX_FILE="+folder+".index")
	if _, err := r.git(ctx, "read-tree", commit); err != nil {
		return r, err
	}
	_, err := r.git(ctx, "checkout-index", "--all", "--prefix="+folder+"/")
	return r, err
}
