package local

import (
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/metasrv/metasrv/client"
)

// These are the certificate names for the platform process and for the datanodes that it starts.
const platformCert, datanodesCert = "platform", "datanodes"

// UseTLS creates a certificate for each process. The processes then encrypt their connections. Call
// it before any process is started.
func (c *Cluster) UseTLS() error {
	dir := filepath.Join(c.Dir, "certs")
	commands := [][]string{{"create-ca"}, {"create-client", "admin", "--role", "admin"}}
	if c.Platform != nil {
		commands = append(commands, []string{"create-client", platformCert, "--role", "operator"}, []string{"create-client", datanodesCert, "--role", "datanode", "--host", "127.0.0.1"})
	}
	for _, m := range c.Members {
		commands = append(commands, []string{"create-member", m.Machine, "--host", "127.0.0.1"})
	}
	for _, d := range c.Datanodes {
		id := fmt.Sprint(d.ID)
		commands = append(commands, []string{"create-client", "datanode-" + id, "--role", "datanode", "--node", id, "--host", "127.0.0.1"})
	}
	for _, f := range c.Frontends {
		commands = append(commands, []string{"create-client", fmt.Sprintf("frontend-%d", f.ID), "--role", "frontend", "--host", "127.0.0.1"})
	}
	for _, args := range commands {
		args = append(append([]string{"cert"}, args...), "--dir", dir)
		if out, err := exec.Command(c.Bin.Metactl, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("metactl %v: %w\n%s", args, err, out)
		}
	}
	c.certDir = dir
	for _, m := range c.Members {
		m.TLS = c.TLS()
	}
	for _, f := range c.Frontends {
		f.TLS = c.TLS()
	}
	return nil
}

// TLS returns the admin's certificate files, or the zero value if TLS is off.
func (c *Cluster) TLS() client.TLSFiles { return c.tlsFilesFor("admin") }

func (c *Cluster) tlsFilesFor(name string) client.TLSFiles {
	if c.certDir == "" {
		return client.TLSFiles{}
	}
	return client.TLSFiles{
		Cert: filepath.Join(c.certDir, name+".crt"), Key: filepath.Join(c.certDir, name+".key"), TrustedCA: filepath.Join(c.certDir, "ca.crt"),
	}
}

// ClientFlags returns the metactl and tsdb flags that select the named certificate.
func (c *Cluster) ClientFlags(name string) []string {
	f := c.tlsFilesFor(name)
	if f.IsZero() {
		return nil
	}
	return []string{"--cacert", f.TrustedCA, "--cert", f.Cert, "--key", f.Key}
}

func (c *Cluster) memberFlags(m *Member) []string {
	f := c.tlsFilesFor(m.Machine)
	if f.IsZero() {
		return nil
	}
	return []string{
		"--cert-file", f.Cert, "--key-file", f.Key, "--trusted-ca-file", f.TrustedCA,
		"--peer-cert-file", f.Cert, "--peer-key-file", f.Key, "--peer-trusted-ca-file", f.TrustedCA,
	}
}
