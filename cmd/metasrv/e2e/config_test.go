package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Three members bootstrap a cluster with the configuration in docs/install.md. Each has its own
// name and addresses, as the text says. The test also replaces the folder and the initial members'
// addresses.
func TestDocumentedConfiguration(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "\nFor a cluster of three members, write this file")
	_, section, _ = strings.Cut(section, "\n```toml\n")
	documented, _, found := strings.Cut(section, "\n```\n")
	if !found {
		t.Fatal("docs/install.md has no configuration for three members")
	}

	dir := t.TempDir()
	c := prepareCluster(t, dir)
	var initialMembers []string
	for i, m := range c.members {
		initialMembers = append(initialMembers, fmt.Sprintf("%s=10.0.0.%d:3003", m.ID, i+1), m.ID+"="+m.Raft)
	}
	for _, m := range c.members {
		text := strings.NewReplacer(append(initialMembers, `"m1"`, `"`+m.ID+`"`, "/var/lib/metasrv", m.Dir,
			"10.0.0.1:3002", m.GRPC, "10.0.0.1:3003", m.Raft, "10.0.0.1:3004", m.HTTP)...).Replace(documented)
		if strings.Contains(text, "10.0.0.") {
			t.Fatalf("this configuration of %s names other machines:\n%s", m.ID, text)
		}
		m.config = filepath.Join(dir, m.ID+".toml")
		if err := os.WriteFile(m.config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command(binary, "config", "check", m.config).CombinedOutput(); err != nil {
			t.Fatalf("%s\n%s", out, text)
		}
	}
	c.startAll()
	eventually(t, "metactl status counts three members", func() bool {
		out, _ := exec.Command(metactl, "status", "--endpoints", c.members[0].GRPC).Output()
		return strings.Contains(string(out), "1 more member may fail")
	})
}
