package certs

import (
	"crypto/tls"
	"crypto/x509"
)

// Accepted is a server-side connection that detects whether the client uses TLS.
//
// Deprecated: Use AutoTLSConn.
type Accepted = AutoTLSConn

// ServerIfGiven is like Server, but the client certificate is optional.
//
// Deprecated: Use ServerWithOptionalClientCert.
func (s *Store) ServerIfGiven() *tls.Config { return s.ServerWithOptionalClientCert() }

// ClientOf is like Client, but expects a server with the given role.
//
// Deprecated: Use ClientForServerRole.
func (s *Store) ClientOf(role, host string) *tls.Config { return s.ClientForServerRole(role, host) }

// Explain converts a handshake error to ErrPlaintext if the server appears not to use TLS.
//
// Deprecated: Use ClassifyHandshakeError.
func Explain(err error) error { return ClassifyHandshakeError(err) }

// ForServers reports whether cert permits server authentication.
//
// Deprecated: Use AllowsServerAuth.
func ForServers(cert *x509.Certificate) bool { return AllowsServerAuth(cert) }
