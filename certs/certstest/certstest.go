// Package certstest writes certificates for tests.
package certstest

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/issue"
)

var loopbackHosts = []string{"127.0.0.1", "::1", "localhost"}

// CA is a test certificate authority that writes its certificates to a temporary directory.
type CA struct {
	t   testing.TB
	ca  *issue.CA
	dir string
}

// New creates a CA in a temporary folder.
func New(t testing.TB) *CA {
	t.Helper()
	ca, err := issue.NewCA("test", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	c := &CA{t: t, ca: ca, dir: t.TempDir()}
	c.writeFile("ca.crt", ca.Cert)
	return c
}

// Member writes a member certificate and key that are valid for the loopback addresses.
func (c *CA) Member(id string) certs.Files {
	c.t.Helper()
	pair, err := c.ca.Member(id, loopbackHosts, time.Hour)
	return c.writePair(id, pair, err)
}

// Client writes a client certificate and key with the given name and role.
func (c *CA) Client(name, role string) certs.Files {
	c.t.Helper()
	pair, err := c.ca.Client(name, role, 0, time.Hour)
	return c.writePair(name, pair, err)
}

// Node writes a datanode or frontend certificate and key that are valid for the loopback addresses.
func (c *CA) Node(name, role string) certs.Files {
	c.t.Helper()
	pair, err := c.ca.IssueServerCert(name, role, 0, loopbackHosts, time.Hour)
	return c.writePair(name, pair, err)
}

// Expired writes an expired client certificate and its key. For the datanode and frontend roles, it
// is also a server certificate.
func (c *CA) Expired(name, role string) certs.Files {
	c.t.Helper()
	var hosts []string
	if slices.Contains(issue.ServingRoles(), role) {
		hosts = loopbackHosts
	}
	pair, err := c.ca.IssueServerCert(name, role, 0, hosts, time.Nanosecond)
	return c.writePair(name, pair, err)
}

// Revoke writes a certificate revocation list with the certificates in files, and returns its path.
func (c *CA) Revoke(files ...certs.Files) (path string) {
	c.t.Helper()
	list, err := c.ca.Revoke(nil, nil)
	for _, f := range files {
		var cert []byte
		if cert, err = os.ReadFile(f.Cert); err == nil {
			list, err = c.ca.Revoke(list, cert)
		}
		if err != nil {
			break
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return c.writeFile("revoked.crl", list)
}

// Open calls certs.Open and fails the test on an error.
func Open(t testing.TB, files certs.Files) *certs.Store {
	t.Helper()
	s, err := certs.Open(files, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (c *CA) writePair(name string, pair issue.Pair, err error) certs.Files {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	return certs.Files{Cert: c.writeFile(name+".crt", pair.Cert), Key: c.writeFile(name+".key", pair.Key), TrustedCA: filepath.Join(c.dir, "ca.crt")}
}

func (c *CA) writeFile(name string, content []byte) string {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	Write(c.t, path, content)
	return path
}

// Write creates or replaces the file at path. The file gets a new inode, so the change is
// detectable even with coarse file timestamps.
func Write(t testing.TB, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.WriteFile(path+".new", content, 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
}

// Copy replaces the file at dst with a copy of the file at src.
func Copy(t testing.TB, dst, src string) {
	t.Helper()
	content, err := os.ReadFile(src)
	if err != nil {
		t.Fatal(err)
	}
	Write(t, dst, content)
}

// Serve runs s, such as a *grpc.Server, on a free loopback port until the test ends.
func Serve(t testing.TB, s interface {
	Serve(l net.Listener) error
	Stop()
}) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}
