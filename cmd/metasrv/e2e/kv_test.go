package e2e

import (
	"bufio"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
)

// These are the commands with which operators use the key-value store.
func TestMetactlKV(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	command := func(stdin string, args ...string) *exec.Cmd {
		cmd := c.command(append([]string{"kv"}, args...)...)
		cmd.Stdin = strings.NewReader(stdin)
		return cmd
	}
	run := func(want, stdin string, args ...string) {
		t.Helper()
		out, err := command(stdin, args...).CombinedOutput()
		if err != nil || string(out) != want {
			t.Errorf("metactl kv %q: %v, printed %q, want %q", args, err, out, want)
		}
	}
	watch := command("", "watch", "config/", "--prefix", "--rev", "1", "--prev-kv")
	stdout, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = watch.Process.Kill()
		_ = watch.Wait()
	}()

	run("OK\n", "", "put", "config/a", "1")
	run("OK\nconfig/a\n1\n", "two\nlines", "put", "config/a", "--prev-kv")
	run("OK\n", "", "put", "other", "x")
	run("config/a\ntwo\nlines\n", "", "get", "config/", "--prefix")
	run("config/a\nother\n", "", "get", "", "--prefix", "--keys-only")
	run("2\n", "", "get", "a", "--from-key", "--count-only")
	run("x\n", "", "get", "other", "--print-value-only")
	lock := "version(lock) = 0\n\nput lock mine\n\nget lock\n"
	run("SUCCESS\n\nOK\n", lock, "txn")
	run("FAILURE\n\nlock\nmine\n", lock, "txn")
	run("1\nconfig/a\ntwo\nlines\n", "", "del", "config/", "config0", "--prev-kv")
	if out, err := command("", "get", "k", "--limit", "-1").CombinedOutput(); err == nil || !strings.Contains(string(out), "limit is -1") {
		t.Errorf("a limit that can't be: %v, %q", err, out)
	}

	out, err := command("", "get", "lock", "-o", "json").Output()
	var resp struct {
		Kvs []struct{ Key, Value, CreateRevision, Version string }
	}
	if err := json.Unmarshal(out, &resp); err != nil || len(resp.Kvs) != 1 || resp.Kvs[0].Value != "bWluZQ==" || resp.Kvs[0].Version != "1" {
		t.Errorf("json: %s, %v", out, err)
	}
	lines, want := bufio.NewScanner(stdout), "PUT|config/a|1|PUT|config/a|1|config/a|two|lines|DELETE|config/a|two|lines|config/a"
	var seen []string
	for len(seen) < strings.Count(want, "|")+1 && lines.Scan() {
		seen = append(seen, lines.Text())
	}
	if got := strings.Join(seen, "|"); got != want {
		t.Errorf("watched %q, want %q (%v)", got, want, err)
	}
}
