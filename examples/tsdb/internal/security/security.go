// Package security encrypts the connections of datanodes and frontends, and decides who may call a
// datanode. A node has one certificate for metasrv, for other nodes and for its own ports: see
// docs/tls.md.
package security

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
)

// Roles of nodes, as certificates name them.
const (
	Datanode = "datanode"
	Frontend = "frontend"
)

// Config has the certificates of a node, and what the node needs them for.
type Config struct {
	// Role is Datanode or Frontend.
	Role string
	Node metasrv.NodeID
	// Host is the name or the IP address at which others reach the node. If it is empty, the
	// certificate may have any names.
	Host string
	// Files are the files that the node uses for metasrv. Without them, connections are plaintext.
	Files client.TLSFiles
	// ClientCA has the CA of the clients of a frontend. If it is empty, they need no certificate.
	ClientCA string
	// AllowPlaintext accepts callers that don't encrypt, and calls datanodes that don't encrypt. It
	// is for a running database that is switched to TLS node by node.
	AllowPlaintext bool
	Logger         *slog.Logger
}

// Node encrypts the connections of one node. A nil *Node leaves them in plaintext.
type Node struct {
	config Config
	// own has the certificates for connections between nodes. clients has the certificates for a
	// frontend's clients.
	own, clients *certs.Store
	// serverCertErr says why the node can't encrypt its own ports. It is nil if the node can.
	// Certificates that were created without --host are for clients only.
	serverCertErr error
}

// Open reads the certificates of a node. It returns nil if there are none.
//
// Some certificates are for clients only. With such a certificate, the ports of the node are
// plaintext. The node still encrypts its connections to metasrv, and to datanodes that use TLS.
func Open(c Config) (*Node, error) {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Files.IsZero() {
		if c.AllowPlaintext || c.ClientCA != "" {
			return nil, errors.New("there is no certificate, so all connections are plaintext: use --cacert, --cert and --key")
		}
		return nil, nil
	}
	n := &Node{config: c}
	var err error
	switch {
	case c.Files.Cert == "":
		n.serverCertErr = fmt.Errorf("there is no --cert; create one: %s", c.command(nil))
	case c.Files.TrustedCA == "":
		n.serverCertErr = errors.New("there is no --cacert, which has the CA of the callers")
	default:
		// If a renewed certificate isn't valid for a server, the previous certificate stays in use.
		n.own, err = certs.OpenChecked(c.Files, c.check, c.Logger)
		if _, is := errors.AsType[clientOnlyError](err); is {
			n.serverCertErr = err
		}
	}
	if n.serverCertErr != nil {
		if c.ClientCA != "" {
			return nil, n.serverCertErr
		}
		n.own, err = certs.Open(c.Files, c.Logger)
		return n, err
	}
	if err != nil {
		return nil, err
	}
	files, log := client.TLSFiles{Cert: c.Files.Cert, Key: c.Files.Key, TrustedCA: c.ClientCA}, c.Logger
	if c.ClientCA == "" {
		log = nil // n.own logs the changes of the same files
	}
	n.clients, err = certs.OpenChecked(files, c.check, log)
	return n, err
}

// servesTLS reports whether the node encrypts its own ports.
func (n *Node) servesTLS() bool { return n != nil && n.serverCertErr == nil }

// CheckProtected returns nil if the node serves only callers that show a certificate. Otherwise,
// the error says what to do for that.
func (n *Node) CheckProtected() error {
	switch {
	case n == nil:
		return errors.New("use --cacert, --cert and --key")
	case n.serverCertErr != nil:
		return n.serverCertErr
	case n.config.AllowPlaintext:
		return errors.New("leave --allow-plaintext out")
	case n.config.Role == Frontend && n.config.ClientCA == "":
		return errors.New("use --trusted-ca-file")
	}
	return nil
}

// WarnIfPlaintext logs a warning if the node has only a client certificate.
func (n *Node) WarnIfPlaintext() {
	if n != nil && n.serverCertErr != nil {
		n.config.Logger.Warn("connections to metasrv are encrypted, but this node serves plaintext", "reason", n.serverCertErr)
	}
}

// clientOnlyError means that a certificate is valid for a client of metasrv, but not for a server.
type clientOnlyError struct{ error }

// check returns an error if a certificate isn't valid for the node's server. The error says how to
// create a valid certificate.
func (c Config) check(cert *x509.Certificate) error {
	if !certs.ForServers(cert) {
		return clientOnlyError{fmt.Errorf("it is for clients only; create one that also serves: %s", c.command(cert))}
	}
	if err := certs.CheckRole(cert, c.Role); err != nil {
		return clientOnlyError{fmt.Errorf("%w; create one: %s", err, c.command(cert))}
	}
	if c.Host == "" {
		return nil
	}
	if err := cert.VerifyHostname(c.Host); err != nil {
		return fmt.Errorf("%w; create it for the address at which others reach this %s: %s", err, c.Role, c.command(cert))
	}
	return nil
}

// command returns the metactl command that creates a certificate for the node, or that renews cert.
func (c Config) command(cert *x509.Certificate) string {
	name, renew, node := fmt.Sprintf("%s-%d", c.Role, c.Node), "", c.Role == Datanode
	if cert != nil && certs.RoleOf(cert) == c.Role {
		name, renew = cert.Subject.CommonName, " --renew"
		node = strings.Contains(strings.Join(cert.Subject.OrganizationalUnit, " "), "node:")
	}
	text := fmt.Sprintf("metactl cert create-client %s --role %s", name, c.Role)
	if node {
		text += fmt.Sprintf(" --node %d", c.Node)
	}
	return text + " --host " + cmp.Or(c.Host, "ADDRESS") + renew
}
