package zones

import (
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/hosts"
)

// createCertificates creates a certificate with the name of each host.
func (c *cluster) createCertificates() {
	create := func(args ...string) {
		c.mustRun(c.operator, exec.Command(program("metactl"), append([]string{"cert", "--dir", c.certDir()}, args...)...))
	}
	create("create-ca")
	create("create-client", c.operator.Name, "--role", "admin")
	for _, m := range c.members {
		create("create-member", m.ID, "--host", m.host.IP.String())
	}
	for i, host := range c.nodes {
		create("create-client", host.Name, "--role", "datanode", "--node", fmt.Sprint(i+1), "--host", host.IP.String())
	}
	for _, z := range c.clients {
		create("create-client", z.host.Name, "--role", "frontend")
	}
}

func (c *cluster) certDir() string { return filepath.Join(c.dir, "certs") }

// certificate returns the files of a host, which are zero without TLS.
func (c *cluster) certificate(host *hosts.Host) client.TLSFiles {
	if !c.tls {
		return client.TLSFiles{}
	}
	path := filepath.Join(c.certDir(), host.Name)
	return client.TLSFiles{Cert: path + ".crt", Key: path + ".key", TrustedCA: filepath.Join(c.certDir(), "ca.crt")}
}

func (c *cluster) certificateFlags(host *hosts.Host) []string {
	if !c.tls {
		return nil
	}
	f := c.certificate(host)
	return []string{"--cacert", f.TrustedCA, "--cert", f.Cert, "--key", f.Key}
}

func (c *cluster) memberSecurityFlags(m *member) []string {
	if !c.tls {
		return []string{"--insecure"}
	}
	f := c.certificate(m.host)
	return []string{
		"--cert-file", f.Cert, "--key-file", f.Key, "--trusted-ca-file", f.TrustedCA,
		"--peer-cert-file", f.Cert, "--peer-key-file", f.Key, "--peer-trusted-ca-file", f.TrustedCA,
	}
}
