package certs

import "crypto/tls"

// Server returns the configuration for one accepted connection. As in etcd, clients need a
// certificate if Files.TrustedCA is set.
func (s *Store) Server() *tls.Config {
	c := s.current()
	config := &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Session tickets only help clients that reconnect all the time.
		SessionTicketsDisabled: true,
	}
	if c.cert != nil {
		config.Certificates = []tls.Certificate{*c.cert}
	}
	if c.cas != nil {
		config.ClientAuth, config.ClientCAs, config.VerifyPeerCertificate = tls.RequireAndVerifyClientCert, c.cas, c.revoked.check
	}
	return config
}

// ServerIfGiven is Server for clients that may have no certificate. If they have one, it is
// checked.
func (s *Store) ServerIfGiven() *tls.Config {
	config := s.Server()
	if config.ClientAuth == tls.RequireAndVerifyClientCert {
		config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	return config
}

// PerConnection returns the configuration of a server that calls config for each connection. So
// reloaded files take effect.
func PerConnection(config func() *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return config(), nil },
	}
}

// Client returns the configuration for one connection to a metasrv member. The certificate of the
// member must be for host, which is a name or an IP address.
func (s *Store) Client(host string) *tls.Config { return s.ClientOf(RoleMember, host) }

// ClientOf is Client for servers with another role, such as datanodes. The owner of a certificate
// for one role can't take the place of a server with another role.
func (s *Store) ClientOf(role, host string) *tls.Config {
	c := s.current()
	config := &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host, RootCAs: c.cas, VerifyPeerCertificate: c.revoked.check, VerifyConnection: checkServer(role),
	}
	if c.cert != nil {
		// With Certificates, the client would send no certificate if the server names other CAs.
		// The error would then not say that the certificate is wrong.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.cert, nil }
	}
	return config
}
