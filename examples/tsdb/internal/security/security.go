// Package security provides TLS for datanodes and frontends, and authorizes calls to datanodes. A
// node uses a single certificate as both client and server; see docs/tls.md.
package security

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/nodetls"
)

// These are the node roles as they appear in certificates.
const (
	Datanode = nodetls.Datanode
	Frontend = nodetls.Frontend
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
	self := nodetls.Identity{Role: c.Role, Node: c.Node, Host: c.Host}
	var err error
	switch {
	case c.Files.Cert == "":
		n.serverCertErr = fmt.Errorf("there is no --cert; create one: %s", self.CertCommand(nil))
	case c.Files.TrustedCA == "":
		n.serverCertErr = errors.New("there is no --cacert, which has the CA of the callers")
	default:
		// Validate the certificate on every reload, so that an unsuitable new certificate doesn't
		// replace the working one.
		n.nodeCerts, err = certs.OpenChecked(c.Files, self.CheckServerCert, c.Logger)
		if _, is := errors.AsType[nodetls.ClientOnlyError](err); is {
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
	n.clientFacingCerts, err = certs.OpenChecked(files, self.CheckServerCert, log)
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

// ServerOptions returns the options for the gRPC server of a datanode.
func (n *Node) ServerOptions() []grpc.ServerOption {
	if !n.servesTLS() {
		return nil
	}
	return nodetls.Server{Store: n.nodeCerts, AllowPlaintext: n.config.AllowPlaintext, Logger: n.config.Logger}.Options()
}

// DialOptions returns the options for connections to datanodes: see nodetls.Dialer.
func (n *Node) DialOptions() []grpc.DialOption { return n.DialOptionsWithDialer(nil) }

// DialOptionsWithDialer is like DialOptions, but connects with the given dial function. A nil dial
// uses TCP.
func (n *Node) DialOptionsWithDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) []grpc.DialOption {
	if n == nil {
		return nodetls.Dialer{Dial: dial}.Options()
	}
	return nodetls.Dialer{Store: n.nodeCerts, AllowPlaintext: n.config.AllowPlaintext || !n.servesTLS(), Dial: dial}.Options()
}
