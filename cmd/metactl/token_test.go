package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/internal/tokentext"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

// startWithAuth starts a member that checks its callers. It returns its address, and a file with
// the bootstrap token.
func startWithAuth(t *testing.T) (endpoint, bootstrap string) {
	t.Helper()
	bootstrap = filepath.Join(t.TempDir(), "bootstrap")
	if err := os.WriteFile(bootstrap, []byte(strings.Repeat("x", 32)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir, cfg.Auth, cfg.BootstrapTokenFile = "m1", t.TempDir(), true, bootstrap
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger, cfg.Timing, cfg.MinFreeDisk = slog.New(slog.DiscardHandler), raftfsm.DefaultTiming().WithElection(50*time.Millisecond), 0
	s, err := server.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s.GRPCAddr(), bootstrap
}

// The test follows the documented steps for the first admin: use the bootstrap token, create a
// personal token, and remove the bootstrap token's file.
func TestFirstAdminGetsAToken(t *testing.T) {
	endpoint, bootstrap := startWithAuth(t)
	env := map[string]string{"METACTL_ENDPOINTS": endpoint}
	metactl := func(wantCode int, args ...string) (out, errOut string) {
		t.Helper()
		var o, e bytes.Buffer
		code := run(t.Context(), ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &o, Err: &e}), args, func(name string) string { return env[name] })
		if code != wantCode {
			t.Fatalf("%v: exit code %d, want %d: %s%s", args, code, wantCode, o.String(), e.String())
		}
		return o.String(), e.String()
	}
	if _, says := metactl(failure.ExitFailed, "node", "list"); !strings.Contains(says, "needs a token") || !strings.Contains(says, "--token-file") {
		t.Errorf("without a token, it says %q", says)
	}
	token, says := metactl(0, "token", "create", "--role", "admin", "--name", "ann", "--token-file", bootstrap)
	if !strings.HasPrefix(token, tokentext.Prefix) || strings.Count(token, "\n") != 1 || strings.Contains(says, strings.TrimSpace(token)) {
		t.Errorf("create prints %q and says %q", token, says)
	}
	if err := os.Remove(bootstrap); err != nil {
		t.Fatal(err)
	}
	own := filepath.Join(t.TempDir(), "ann")
	if err := os.WriteFile(own, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	env[ctl.TokenFileEnvVar] = own
	out, _ := metactl(0, "token", "create", "--role", "reader", "--name", "bob", "--ttl", "1h", "-o", "json")
	var created struct{ Secret string }
	if err := json.Unmarshal([]byte(out), &created); err != nil || !strings.HasPrefix(created.Secret, tokentext.Prefix) {
		t.Errorf("JSON %s: %v", out, err)
	}
	if out, _ = metactl(0, "token", "list"); !strings.Contains(out, "ann") || !strings.Contains(out, "bob") || strings.Contains(out, created.Secret) {
		t.Errorf("list shows %s", out)
	}
	for _, command := range [][]string{{"status"}, {"hash"}, {"node", "list"}, {"member", "list"}} {
		metactl(0, append(command, "--token", created.Secret)...)
	}
	r, w, err := os.Pipe() // as in: metactl --token-file <(pass show metasrv)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.WriteString("\ufeff" + created.Secret + "\r\n"); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	metactl(0, "status", "--token-file", fmt.Sprint("/dev/fd/", r.Fd()))
	if _, says := metactl(failure.ExitFailed, "kv", "put", "k", "v", "--token", created.Secret); !strings.Contains(says, "bob (reader) may not call") ||
		!strings.Contains(says, "which needs the role admin or") {
		t.Errorf("a reader that writes is told %q", says)
	}
	metactl(0, "kv", "put", "k", "v")
	metactl(0, "token", "revoke", "bob")
	if _, says := metactl(failure.ExitFailed, "node", "list", "--token", created.Secret); !strings.Contains(says, "unknown or was revoked") {
		t.Errorf("a caller with a revoked token is told %q", says)
	}
	if _, says := metactl(failure.ExitFailed, "token", "revoke", "bob"); !strings.Contains(says, "metactl token list") {
		t.Errorf("the second revocation says %q", says)
	}

	// Revoking the last admin token needs a confirmation.
	var e bytes.Buffer
	person := ctltest.NewEnv(ctl.Streams{In: strings.NewReader("no\n"), Interactive: true, Out: &bytes.Buffer{}, Err: &e})
	if code := run(t.Context(), person, []string{"token", "revoke", "ann"}, func(name string) string { return env[name] }); code != failure.ExitFailed ||
		!strings.Contains(e.String(), "the last token of an admin") || !strings.Contains(e.String(), "was not revoked") {
		t.Errorf("exit code %d, says %q", code, e.String())
	}
	if _, says := metactl(0, "token", "revoke", "ann"); !strings.Contains(says, "the last token of an admin") {
		t.Errorf("a script is told %q", says)
	}
}

func TestTokenUsage(t *testing.T) {
	file := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, want string }{
		{"token create --name a", "--role and --name are required"},
		{"token create --role reader", "--role and --name are required"},
		{"token create --name a --role root", `"root" is not a role; there are admin, operator`},
		{"token create --name a --role admin --ttl -1s", "it must be above zero"},
		{"version --token a --token-file b", "both given"},
		{"node list --token ä", "another character"},
		{"node list --token-file " + file, "is empty"},
	} {
		var errOut bytes.Buffer
		code := run(t.Context(), ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &bytes.Buffer{}, Err: &errOut}),
			strings.Fields(c.args), noVariables)
		if code != failure.ExitUsage || !strings.Contains(errOut.String(), c.want) {
			t.Errorf("%s: exit code %d, %q, want %q", c.args, code, errOut.String(), c.want)
		}
	}
}
