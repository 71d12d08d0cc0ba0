package certcmd

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// A renewed certificate is for the same hosts or for the same role, unless others are named.
func TestRenewKeepsHostsAndRole(t *testing.T) {
	dir := t.TempDir()
	create := func(args ...string) {
		t.Helper()
		if _, says, code := metactl.Run(t, append(append([]string{"cert"}, args...), "--dir", dir)...); code != 0 {
			t.Fatalf("%v: exit code %d, says %q", args, code, says)
		}
	}
	says := func(name string) string {
		t.Helper()
		owner, err := (&certFlags{dir: dir, renew: true}).oldCertOwner(name)
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(owner.hosts)
		return fmt.Sprint(owner)
	}
	create("create-ca")
	create("create-member", "m1", "--host", "10.0.0.1,m1.example")
	create("create-client", "dn7", "--role", "datanode", "--node", "7", "--host", "10.0.0.7")
	for _, test := range []struct{ command, name, want string }{
		{"create-member", "m1", "{[10.0.0.1 127.0.0.1 ::1 localhost m1.example] true  0}"},
		{"create-client", "dn7", "{[10.0.0.7 127.0.0.1 ::1 localhost] false datanode 7}"},
	} {
		if got := says(test.name); got != test.want {
			t.Errorf("the certificate is for %s, want %s", got, test.want)
		}
		create(test.command, test.name, "--renew")
		if got := says(test.name); got != test.want {
			t.Errorf("the renewed certificate is for %s, want %s", got, test.want)
		}
	}
	for _, wrong := range [][]string{{"create-member", "dn7", "--host", "10.0.0.7"}, {"create-client", "m1", "--role", "datanode"}} {
		before := says(wrong[1])
		_, refusal, code := metactl.Run(t, slices.Concat([]string{"cert"}, wrong, []string{"--renew", "--dir", dir})...)
		if code != failure.ExitUsage || !strings.Contains(refusal, wrong[1]+" --renew") || says(wrong[1]) != before {
			t.Errorf("%v: exit code %d, says %q, and the certificate is for %s", wrong, code, refusal, says(wrong[1]))
		}
	}
	create("create-client", "dn7", "--role", "datanode", "--renew")
	if got, want := says("dn7"), "{[10.0.0.7 127.0.0.1 ::1 localhost] false datanode 7}"; got != want {
		t.Errorf("with the same role named, the certificate is for %s, want %s", got, want)
	}
	create("create-client", "dn7", "--role", "reader", "--renew")
	create("create-member", "m1", "--host", "10.0.0.2", "--renew")
	if got := says("dn7") + says("m1"); got != "{[] false reader 0}{[10.0.0.2 127.0.0.1 ::1 localhost] true  0}" {
		t.Errorf("with other names, the certificates are for %s", got)
	}
}

// Lists of allowed names must still match a renewed certificate of another tool.
func TestRenewKeepsNames(t *testing.T) {
	dir, template := t.TempDir(), certstest.CertTemplate("m1.example", "", time.Hour)
	template.URIs = []*url.URL{{Scheme: "spiffe", Host: "acme", Path: "/m1"}}
	files := certs.Files{Cert: filepath.Join(dir, "m1.crt"), Key: filepath.Join(dir, "m1.key")}
	certstest.ReplaceKeyPair(t, files, certstest.NewExternalCA(t, "acme").Sign(template))
	for _, command := range []string{"cert create-ca", "cert create-member m1 --renew"} {
		if _, says, code := metactl.Run(t, append(strings.Fields(command), "--dir", dir)...); code != 0 {
			t.Fatal(says)
		}
	}
	if c := certstest.Open(t, files).Certificate(); c.Issuer.CommonName == "acme" ||
		fmt.Sprint(c.Subject.CommonName, c.URIs) != "m1.example[spiffe://acme/m1]" {
		t.Errorf("renewed to the %s with %v", certs.Describe(c), c.URIs)
	}
}
