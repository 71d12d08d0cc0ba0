package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/module"
)

// After a release, go install gives complete programs, without a checkout, tags or flags. The test
// serves both modules as a module proxy does, in the form that they have at the present commit with
// its uncommitted changes.
func TestInstall(t *testing.T) {
	repo := repository{dir: "../..", env: []string{"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@localhost", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@localhost"}}
	commit := repo.must(t, "stash", "create")
	if commit == "" {
		commit = repo.must(t, "rev-parse", "HEAD")
	}
	// The version is new for each commit, because Go keeps what it has installed.
	now := time.Now()
	version := module.PseudoVersion("v0", "", now, commit[:12])
	ofExample, err := repo.commitExampleVersionPin(t.Context(), commit, version)
	if err != nil {
		t.Fatal(err)
	}
	proxy, bin := t.TempDir(), t.TempDir()
	repo.serve(t, proxy, modulePath, version, commit, "")
	repo.serve(t, proxy, modulePath+"/"+exampleDir, version, ofExample, exampleDir)
	install(t, proxy, bin, version, modulePath+"/cmd/metasrv", modulePath+"/"+exampleDir+"/cmd/tsdb")

	number, err := repo.number(t.Context(), commit)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"metasrv": fmt.Sprintf("metasrv %s (release %s, %s)\n", version, number, now.UTC().Format(time.DateOnly)),
		"tsdb":    fmt.Sprintf("tsdb %s (%s)\n", number, version),
	} {
		if got, err := exec.CommandContext(t.Context(), filepath.Join(bin, name), "version").Output(); err != nil || string(got) != want {
			t.Errorf("%s version prints %q, %v; want %q", name, got, err, want)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	grpc, http := startDev(t, ctx, filepath.Join(bin, "metasrv"))
	start(t, ctx, filepath.Join(bin, "tsdb"), "datanode", "--node-id", "1", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir(), "--metasrv", grpc)
	waitForMetrics(t, ctx, http+"/metrics", `metasrv_raft_term [1-9]`, `metasrv_raft_applied_index [1-9]`, `metasrv_disk_sync_duration_seconds_count [1-9]`,
		`metasrv_nodes{role="datanode",state="live"} 1`)
}

func (r repository) must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := r.git(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// serve writes the files of a module to a folder, under the names that the go command asks for.
func (r repository) serve(t *testing.T, proxy, path, version, commit, folder string) {
	t.Helper()
	served := filepath.Join(proxy, filepath.FromSlash(path), "@v", version)
	if err := os.MkdirAll(filepath.Dir(served), 0o700); err != nil {
		t.Fatal(err)
	}
	files := filepath.Join(t.TempDir(), "files")
	if _, err := r.checkout(t.Context(), commit, files); err != nil {
		t.Fatal(err)
	}
	if err := writeModuleZip(path, version, filepath.Join(files, folder), served+".zip"); err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile(filepath.Join(files, folder, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	info := fmt.Appendf(nil, `{"Version": %q}`, version)
	for name, text := range map[string][]byte{
		served + ".info": info, served + ".mod": mod,
		// Versions of commits without a tag are not in the list. Then go asks for the latest one.
		filepath.Join(filepath.Dir(served), "list"): nil, filepath.Join(proxy, path, "@latest"): info,
	} {
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// install runs go install for packages of a version. Other modules come from the machine's module
// cache, or from its usual proxy if they are missing there.
func install(t *testing.T, proxy, bin, version string, packages ...string) {
	t.Helper()
	env, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		t.Fatal(err)
	}
	cache, usual, _ := strings.Cut(strings.TrimSpace(string(env)), "\n")
	t.Cleanup(func() { forget(t, cache, version) })
	// The versions are also removed if the test takes too long.
	ctx, cancel := t.Context(), func() {}
	if end, limited := t.Deadline(); limited {
		ctx, cancel = context.WithDeadline(ctx, end.Add(-15*time.Second))
	}
	defer cancel()
	for _, pkg := range packages {
		var out []byte
		for _, more := range []string{"", "," + usual} { // most often, the module cache has all
			cmd := exec.CommandContext(ctx, "go", "install", pkg+"@"+version)
			cmd.Dir = bin // outside of any module
			cmd.Env = append(os.Environ(), "GOBIN="+bin, "GOFLAGS=-mod=mod", "GOWORK=off", "GOPRIVATE=", "GONOPROXY=",
				"GOPROXY=file://"+proxy+",file://"+cache+"/cache/download"+more,
				// The go.sum of each module holds the others to the same content, in all other
				// builds.
				"GOSUMDB=off")
			if out, err = cmd.CombinedOutput(); err == nil {
				break
			}
		}
		if err != nil {
			t.Fatalf("go install %s: %v\n%s", pkg, err, out)
		}
	}
}

// forget removes a version of both modules from the module cache, whose files are read-only.
func forget(t *testing.T, cache, version string) {
	t.Helper()
	for _, path := range []string{modulePath, modulePath + "/" + exampleDir} {
		folder := filepath.Join(cache, path+"@"+version)
		_ = filepath.WalkDir(folder, func(name string, d os.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				err = os.Chmod(name, 0o700)
			}
			return err
		})
		downloads, err := filepath.Glob(filepath.Join(cache, "cache", "download", path, "@v", version+".*"))
		if err != nil {
			t.Error(err)
		}
		for _, name := range append(downloads, folder) {
			if err := os.RemoveAll(name); err != nil {
				t.Error(err)
			}
		}
	}
}

// start runs a program until the test ends, and returns its output.
func start(t *testing.T, ctx context.Context, program string, args ...string) io.Reader { //nolint:revive // t comes first in tests
	t.Helper()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Cancel()
		_ = cmd.Wait()
	})
	return out
}

// startDev runs a member with free ports, and returns the address for clients and the URL for HTTP.
func startDev(t *testing.T, ctx context.Context, program string) (grpc, url string) { //nolint:revive // t comes first in tests
	t.Helper()
	lines := bufio.NewScanner(start(t, ctx, program, "dev", "--grpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"))
	for url == "" && lines.Scan() {
		if found := regexp.MustCompile(`^  (gRPC|HTTP) +(\S+)`).FindStringSubmatch(lines.Text()); found != nil && found[1] == "gRPC" {
			grpc = found[2]
		} else if found != nil {
			url = found[2]
		}
	}
	if grpc == "" || url == "" {
		t.Fatalf("metasrv dev names no addresses: %v", lines.Err())
	}
	return grpc, url
}

// waitForMetrics waits until a page has lines that match all patterns.
func waitForMetrics(t *testing.T, ctx context.Context, url string, patterns ...string) { //nolint:revive // t comes first in tests
	t.Helper()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		var page []byte
		answer, err := http.DefaultClient.Do(req)
		if err == nil {
			page, err = io.ReadAll(answer.Body)
			_ = answer.Body.Close()
		}
		var missing []string
		for _, p := range patterns {
			if !regexp.MustCompile(`(?m)^` + p).Match(page) {
				missing = append(missing, p)
			}
		}
		if len(missing) == 0 {
			return
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("%s lacks %q: %v", url, missing, err)
		}
	}
}
