// Package security provides TLS for datanodes and frontends, and authorizes calls to datanodes. A
// node uses a single certificate as both client and server; see docs/tls.md.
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

// These are the node roles as they appear in certificates.
const (
	Datanode = "datanode"
	Frontend = "frontend"
)

// Config holds a node's identity and TLS settings.
type Config struct {
	// Role is Datanode or Frontend.
	Role string
	Node metasrv.NodeID
	// Host is the node's advertised host name or IP address, for which its certificate must be
	// valid. Empty skips this check.
	Host string
	// Files holds the node's certificate, key and CA, which it also uses for metasrv. The zero
	// value disables TLS.
	Files client.TLSFiles
	// ClientCA is the path of the CA file for verifying a frontend's clients. If it is empty,
	// clients need no certificate.
	ClientCA string
	// AllowPlaintext permits incoming and outgoing plaintext connections, for a rolling migration
	// to TLS.
	AllowPlaintext bool
	Logger         *slog.Logger
}

// Node holds the TLS state of a datanode or frontend. A nil *Node means plaintext.
type Node struct {
	config Config
	// nodeCerts is used for connections between nodes, and clientFacingCerts for a frontend's MySQL
	// and HTTP ports.
	nodeCerts, clientFacingCerts *certs.Store
	// serverCertErr is the reason why the node can't serve TLS, or nil. For example, a certificate
	// created without --host is client-only.
	serverCertErr error
}

// Open loads a node's certificates. It returns nil if none are configured.
//
// With a client-only certificate, the node serves plaintext but still uses TLS for outgoing
// connections.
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
		n.serverCertErr = fmt.Errorf("there is no --cert; create one: %s", c.metactlCertCommand(nil))
	case c.Files.TrustedCA == "":
		n.serverCertErr = errors.New("there is no --cacert, which has the CA of the callers")
	default:
		// Validate the certificate on every reload, so that an unsuitable new certificate doesn't
		// replace the working one.
		n.nodeCerts, err = certs.OpenChecked(c.Files, c.checkServerCert, c.Logger)
		if _, is := errors.AsType[clientOnlyCertError](err); is {
			n.serverCertErr = err
		}
	}
	if n.serverCertErr != nil {
		if c.ClientCA != "" {
			return nil, n.serverCertErr
		}
		n.nodeCerts, err = certs.Open(c.Files, c.Logger)
		return n, err
	}
	if err != nil {
		return nil, err
	}
	files, log := client.TLSFiles{Cert: c.Files.Cert, Key: c.Files.Key, TrustedCA: c.ClientCA}, c.Logger
	if c.ClientCA == "" {
		log = nil // n.nodeCerts already logs reloads of these files
	}
	n.clientFacingCerts, err = certs.OpenChecked(files, c.checkServerCert, log)
	return n, err
}

// servesTLS reports whether the node accepts TLS on its listening ports.
func (n *Node) servesTLS() bool { return n != nil && n.serverCertErr == nil }

// CheckClientCertRequired returns nil if the node requires a certificate from every client.
// Otherwise the error explains which flags to change.
func (n *Node) CheckClientCertRequired() error {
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

// WarnIfPlaintext logs a warning if TLS is configured but the node serves plaintext, for example
// because its certificate is client-only.
func (n *Node) WarnIfPlaintext() {
	if n != nil && n.serverCertErr != nil {
		n.config.Logger.Warn("connections to metasrv are encrypted, but this node serves plaintext", "reason", n.serverCertErr)
	}
}

// clientOnlyCertError means that a certificate is valid for a client of metasrv, but not for a
// server.
type clientOnlyCertError struct{ error }

// checkServerCert verifies that the node can use cert as its server certificate. The error explains
// how to create a suitable one.
func (c Config) checkServerCert(cert *x509.Certificate) error {
	if !certs.AllowsServerAuth(cert) {
		return clientOnlyCertError{fmt.Errorf("it is for clients only; create one that also serves: %s", c.metactlCertCommand(cert))}
	}
	if err := certs.CheckRole(cert, c.Role); err != nil {
		return clientOnlyCertError{fmt.Errorf("%w; create one: %s", err, c.metactlCertCommand(cert))}
	}
	if c.Host == "" {
		return nil
	}
	if err := cert.VerifyHostname(c.Host); err != nil {
		return fmt.Errorf("%w; create it for the address at which others reach this %s: %s", err, c.Role, c.metactlCertCommand(cert))
	}
	return nil
}

// metactlCertCommand returns the metactl command that creates a certificate for the node, or that
// renews cert.
func (c Config) metactlCertCommand(cert *x509.Certificate) string {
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
