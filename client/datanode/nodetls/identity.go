// Package nodetls secures gRPC connections to datanodes with the certificates and roles of
// "metactl cert". A node uses one certificate as a client and as a server: see docs/tls.md.
//
// Its errors name the flags --cacert, --cert, --key and --allow-plaintext.
package nodetls

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/shell"
)

// These are the node roles as they appear in certificates.
const (
	Datanode = "datanode"
	Frontend = "frontend"
)

// Identity describes the node that serves with a certificate.
type Identity struct {
	// Role is Datanode or Frontend.
	Role string
	// Node appears in the commands that errors suggest.
	Node metasrv.NodeID
	// Host is the node's advertised host name or IP address. Empty skips the check of the host.
	Host string
}

// ClientOnlyError means that a certificate is valid for a client of metasrv, but not for a
// server.
type ClientOnlyError struct{ error }

// CheckServerCert verifies that the node can use cert as its server certificate. The error explains
// how to create a suitable one.
func (id Identity) CheckServerCert(cert *x509.Certificate) error {
	if !certs.AllowsServerAuth(cert) {
		return ClientOnlyError{fmt.Errorf("it is for clients only; create one that also serves: %s", id.CertCommand(cert))}
	}
	if err := certs.CheckRole(cert, id.Role); err != nil {
		return ClientOnlyError{fmt.Errorf("%w; create one: %s", err, id.CertCommand(cert))}
	}
	if id.Host == "" {
		return nil
	}
	if err := cert.VerifyHostname(id.Host); err != nil {
		return fmt.Errorf("%w; create it for the address at which others reach this %s: %s", err, id.Role, id.CertCommand(cert))
	}
	return nil
}

// CertCommand returns the metactl command that creates a certificate for the node, or that
// renews cert.
func (id Identity) CertCommand(cert *x509.Certificate) string {
	name, renew, node := fmt.Sprintf("%s-%d", id.Role, id.Node), "", id.Role == Datanode
	if id.Node == 0 { // metasrv assigns the id
		name, node = id.Role, false
	}
	if cert != nil && certs.RoleOf(cert) == id.Role {
		name, renew = cert.Subject.CommonName, " --renew"
		node = strings.Contains(strings.Join(cert.Subject.OrganizationalUnit, " "), "node:")
	}
	flags := fmt.Sprintf("--role %s", id.Role)
	if node {
		flags += fmt.Sprintf(" --node %d", id.Node)
	}
	return "metactl cert create-client " + shell.Arg(name, flags, "--host", shell.Quote(cmp.Or(id.Host, "ADDRESS"))+renew)
}
