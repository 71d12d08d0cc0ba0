package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/certs/certstest"
)

// writeBootstrap returns a new file with bootstrapToken.
func writeBootstrap(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "bootstrap")
	certstest.Write(t, path, []byte(bootstrapToken))
	return path
}

// newToken creates a token, and returns the flag that sends it. as is such a flag, or empty.
func (c *cluster) newToken(name, role, as string) string {
	c.t.Helper()
	out, err := c.command(strings.Fields("token create --name " + name + " --role " + role + as)...).Output()
	if err != nil {
		c.t.Fatal(err)
	}
	return " --token " + strings.TrimSpace(string(out))
}

// relaunch kills a member, and starts it with args.
func (c *cluster) relaunch(m *member, args ...string) {
	c.t.Helper()
	c.kill(m)
	m.args = args
	c.start(m)
}

// A member without --auth is a notice. If the cluster requires authentication, the member serves
// nobody and doesn't keep the leadership.
func TestOneMemberLacksAuth(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ann, m3 := c.newToken("ann", "admin", ""), c.members[2]
	c.relaunch(c.members[0], "--auth")
	c.relaunch(c.members[1], "--auth")
	c.awaitOutput("status"+ann, "healthy", "--auth is off at m3 but on at m1, m2")
	eventually(t, "m1 leads, and its metrics have the difference", func() bool {
		c.awaitOutput("member transfer-leader m1"+ann, "!metactl:")
		_, metrics := caller{token: strings.Fields(ann)[1]}.get(t, &http.Transport{DisableKeepAlives: true}, "http://"+c.members[0].HTTP+"/metrics")
		return strings.Contains(metrics, `metasrv_security_setting_differs{setting="auth"} 1`)
	})
	c.awaitOutput("auth require"+ann, "authentication is required")
	c.relaunch(m3)
	c.awaitOutput("status --endpoints "+m3.GRPC, "serves no client")
	eventually(t, "m3 has led and handed over", func() bool {
		_ = c.command(strings.Fields("member transfer-leader m3" + ann)...).Run()
		return strings.Contains(m3.log(t), "because it runs without --auth\" ")
	})
	c.awaitOutput("kv put k v"+ann, "!metactl:")
	c.awaitOutput("status"+ann, "degraded", "member m3 serves no client", "Add --auth", "!systemctl start")
	c.awaitOutput("auth status"+ann, "--auth", "authentication is required", "serves no client")
	c.awaitOutput("auth require --off"+ann, "authentication is not required")
	c.awaitOutput("status"+ann, "healthy", "--auth is off at m3")
	c.relaunch(m3, "--auth")
	c.awaitOutput("status"+ann, "healthy", "!notice")
}

// The last admin is locked out of a cluster that requires authentication. The steps are those of
// docs/security.md.
func TestLastAdminIsLockedOut(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ann := c.newToken("ann", "admin", "")
	for _, m := range c.members {
		c.relaunch(m, "--auth")
	}
	c.awaitOutput("auth require"+ann, "authentication is required")
	c.awaitOutput("token revoke ann"+ann, "revoked the token ann")
	c.awaitOutput("token list"+ann, "unknown or was revoked")
	file := writeBootstrap(t)
	for _, m := range c.members {
		c.relaunch(m, "--auth", "--bootstrap-token-file", file)
	}
	c.awaitOutput("status --token-file "+file, "healthy")
	bob := c.newToken("bob", "admin", " --token-file "+file)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	c.awaitOutput("audit"+bob, "bootstrap (admin)", "token bob")
	c.awaitOutput("token list --token "+bootstrapToken, "unknown or was revoked")
}

// A token that was revoked after the backup is named until an admin has dealt with it, also after
// the quarantine and after a restart.
func TestRestoreNamesItsTokens(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ann, eve, snap := c.newToken("ann", "admin", ""), c.newToken("eve", "operator", ""), filepath.Join(t.TempDir(), "snap")
	c.awaitOutput("snapshot save "+snap, "!metactl:")
	c.awaitOutput("token revoke eve", "revoked")
	for _, m := range c.members {
		c.kill(m)
		_ = m.conn.Close()
	}
	m := c.members[0]
	c.members, m.Dir = c.members[:1], m.Dir+"-restored"
	const warning = "even if revoked after the backup: ann (admin), eve (operator)."
	out, err := exec.Command(binary, "restore", snap, "--member-id", m.ID, "--data-dir", m.Dir, "--raft-addr", m.Raft).CombinedOutput()
	if err != nil || !strings.Contains(string(out), warning) {
		t.Fatalf("%v\n%s", err, out)
	}
	c.relaunch(m, "--auth")
	c.awaitOutput("quarantine show"+ann, "2 restored tokens")
	c.awaitOutput(regexp.MustCompile(`quarantine end \d+`).FindString(string(out))+ann, "is confirmed")
	c.newToken("bob", "reader", ann)
	c.relaunch(m, "--auth")
	c.awaitOutput("status"+ann, warning)
	c.awaitOutput("token list"+ann, "restored, not confirmed")
	c.awaitOutput("token confirm"+eve, "needs the role admin")
	c.awaitOutput("token revoke eve"+ann, "revoked the token")
	c.awaitOutput("token confirm"+ann, "confirmed 1 restored token")
	c.awaitOutput("status"+ann, "healthy", "!token")
}
