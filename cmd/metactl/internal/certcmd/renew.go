package certcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/shell"
)

// certOwner is the identity stored in a certificate. The zero value means that no certificate
// exists.
type certOwner struct {
	hosts []string
	// isMember is true if the certificate is for a member. role and node are then empty.
	isMember bool
	role     string
	node     uint64
}

// oldCertOwner returns the owner of the certificate that --renew replaces. It returns a zero owner
// if there is no such certificate, or without --renew.
func (c *certFlags) oldCertOwner(name string) (certOwner, error) {
	if !c.renew {
		return certOwner{}, nil
	}
	path, _ := c.paths(name)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return certOwner{}, nil
	}
	if err != nil {
		return certOwner{}, err
	}
	chain, err := certs.ParseCertificates(text)
	if err != nil {
		return certOwner{}, fmt.Errorf("%s: %w", path, err)
	}
	cert := chain[0]
	c.oldCert = cert
	owner := certOwner{hosts: cert.DNSNames}
	for _, ip := range cert.IPAddresses {
		owner.hosts = append(owner.hosts, ip.String())
	}
	owner.isMember = slices.Contains(certs.RolesOf(cert), certs.RoleMember)
	// Ignore the error: FromCertificate fails for member certificates, which have no client role.
	if caller, named, err := auth.FromCertificate(cert.Subject.CommonName, certs.RolesOf(cert), certs.NodesOf(cert)); err == nil && named {
		owner.role, owner.node = auth.NameOf(caller.Role), uint64(caller.Node)
	}
	return owner, nil
}

// kindMismatchError returns the error for renewing a client certificate as a member certificate, or
// vice versa. Such a renewal would change the owner's permissions.
func (c *certFlags) kindMismatchError(name, is, command string) error {
	path, _ := c.paths(name)
	return usage.Errorf("%s is the certificate of a %s. Renew it with: metactl cert %s %s", path, is, command, shell.Arg(name, "--renew"))
}

// withLoopback returns hosts plus the loopback names and addresses that it lacks.
func withLoopback(hosts []string) []string {
	all := slices.Clone(hosts)
	for _, host := range loopbackHosts {
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return all
}
