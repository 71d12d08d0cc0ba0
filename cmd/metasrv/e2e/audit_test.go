package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// bearer sends a token with each call.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return false }

// authCluster is a cluster that checks its callers, on encrypted connections. Each member has an
// audit log beside its data folder.
type authCluster struct {
	*cluster
	dir   string
	files certs.Files
	// said has all that metactl has written, except for new tokens.
	said bytes.Buffer
}

func startAuthCluster(t *testing.T, args ...string) *authCluster {
	t.Helper()
	dir := t.TempDir()
	bootstrap := filepath.Join(t.TempDir(), "bootstrap")
	if err := os.WriteFile(bootstrap, []byte(bootstrapToken+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &authCluster{cluster: prepareCluster(t, dir, append(args, "--auth", "--bootstrap-token-file", bootstrap)...), dir: dir}
	keys := t.TempDir()
	c.files = c.createCerts(keys)
	store, err := certs.Open(c.files, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.members {
		cert, key := filepath.Join(keys, m.ID+".crt"), filepath.Join(keys, m.ID+".key")
		m.args = []string{
			"--audit-log", m.Dir + ".audit", "--cert-file", cert, "--key-file", key, "--trusted-ca-file", c.files.TrustedCA,
			"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", c.files.TrustedCA,
		}
		c.start(m)
		c.connect(m, grpc.WithTransportCredentials(rpc.Client(store)),
			grpc.WithPerRPCCredentials(credentials.PerRPCCredentials(bearer(bootstrapToken))))
	}
	t.Cleanup(c.end)
	c.leader()
	return c
}

// metactl runs a command with a token, and returns its output. The command must succeed.
func (c *authCluster) metactl(token string, args ...string) string {
	c.t.Helper()
	out, says, err := c.run(token, args...)
	if err != nil {
		c.t.Fatalf("metactl %v: %v\n%s%s", args, err, out, says)
	}
	return out
}

// refused runs a command with a token. The command must fail with a message that has the reason.
func (c *authCluster) refused(token, reason string, args ...string) {
	c.t.Helper()
	if out, says, err := c.run(token, args...); err == nil || !strings.Contains(says, reason) {
		c.t.Errorf("metactl %v: %v, want %q\n%s%s", args, err, reason, out, says)
	}
}

// run runs a command with a token, and returns its output and its error output.
func (c *authCluster) run(token string, args ...string) (stdout, stderr string, err error) {
	cmd := c.command(append(args, "--cacert", c.files.TrustedCA, "--cert", c.files.Cert, "--key", c.files.Key)...)
	cmd.Env = append(os.Environ(), "METACTL_TOKEN="+token)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err = cmd.Run()
	c.said.Write(errOut.Bytes())
	if !slices.Contains(args, "create") {
		c.said.Write(out.Bytes())
	}
	return strings.TrimSpace(out.String()), errOut.String(), err
}

// audited returns the number of calls in the state whose object contains a text.
func (c *authCluster) audited(object string) int {
	c.t.Helper()
	var list struct{ Calls []struct{ Object string } }
	if err := json.Unmarshal([]byte(c.metactl(bootstrapToken, "audit", "--object", object, "-o", "json")), &list); err != nil {
		c.t.Fatal(err)
	}
	return len(list.Calls)
}

// The record of a completed call outlives the metasrv leader that has responded to it, and also a
// change of the leadership by the call itself.
func TestAuditOutlivesTheLeader(t *testing.T) {
	t.Parallel()
	c := startAuthCluster(t, stableLeaderFlag)
	leader := c.leader()
	c.metactl(bootstrapToken, "token", "create", "--role", "reader", "--name", "before-the-kill")
	c.kill(leader)
	if n := c.audited("before-the-kill"); n != 1 {
		t.Errorf("the next metasrv leader has %d records of the call", n)
	}
	c.start(leader)
	eventually(t, leader.ID+" follows", func() bool {
		s, err := metasrvpb.NewClusterClient(leader.conn).Status(t.Context(), &metasrvpb.StatusRequest{})
		return err == nil && s.GetLeader() != nil
	})
	c.metactl(bootstrapToken, "member", "transfer-leader", leader.ID)
	eventually(t, "the transfer is recorded", func() bool { return c.audited("member "+leader.ID) == 1 })

	// A follower passes on what it has refused.
	follower := c.follower()
	if _, err := metasrvpb.NewClusterClient(follower.conn).ListNodes(
		t.Context(), &metasrvpb.ListNodesRequest{}, grpc.PerRPCCredentials(bearer("twice"))); client.Reason(err) != metasrv.ErrUnauthenticated.Reason {
		t.Errorf("a call with two tokens ends with %v", err)
	}
	eventually(t, "the refusal is recorded", func() bool {
		return strings.Contains(c.metactl(bootstrapToken, "audit", "--failed", "-o", "json"), `"member": "`+follower.ID+`"`)
	})
}
