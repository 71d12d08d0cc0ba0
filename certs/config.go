package certs

import "crypto/tls"

// Server returns the configuration for one accepted connection. As in etcd, clients need a
// certificate if Files.TrustedCA is set.
func (s *Store) Server() *tls.Config {
	c := s.currentMaterial()
	config := &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Disable session tickets, because they only benefit clients that reconnect frequently.
		SessionTicketsDisabled: true,
	}
	if c.cert != nil {
		config.Certificates = []tls.Certificate{*c.cert}
	}
	if c.cas != nil {
		config.ClientAuth, config.ClientCAs, config.VerifyPeerCertificate = tls.RequireAndVerifyClientCert, c.cas, c.revoked.checkChains
	}
	return config
}

// ServerWithOptionalClientCert is like Server, but the client certificate is optional. A presented
// certificate is still verified.
func (s *Store) ServerWithOptionalClientCert() *tls.Config {
	config := s.Server()
	if config.ClientAuth == tls.RequireAndVerifyClientCert {
		config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return config
}

// PerConnection returns a server TLS configuration that calls config for each connection, so that
// reloaded certificates take effect.
func PerConnection(config func() *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return config(), nil },
	}
}

// Client returns the configuration for one connection to a metasrv member. The certificate of the
// member must be for host, which is a name or an IP address.
func (s *Store) Client(host string) *tls.Config { return s.ClientForServerRole(RoleMember, host) }

// ClientForServerRole is like Client, but expects a server with the given role, such as a datanode.
// The role check keeps one kind of server from impersonating another.
func (s *Store) ClientForServerRole(role, host string) *tls.Config {
	c := s.currentMaterial()
	config := &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host, RootCAs: c.cas, VerifyPeerCertificate: c.revoked.checkChains, VerifyConnection: serverRoleVerifier(role),
	}
	if c.cert != nil {
		// Use the callback to always send the certificate. With config.Certificates, Go omits a
		// certificate whose CA the server does not list, which causes a misleading error.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.cert, nil }
	}
	return config
}
