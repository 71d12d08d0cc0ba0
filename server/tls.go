package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/seq"
)

func (c *Config) validateTLS() error {
	errs := []error{
		validateTLSFiles("", c.TLS, c.ClientCertAuth),
		validateTLSFiles("peer-", c.PeerTLS, c.PeerClientCertAuth),
		c.validatePeerAllowlist(),
	}
	if c.TLS.CRL != "" && c.TLS.TrustedCA == "" {
		errs = append(errs, flagError("client-crl-file", "needs --trusted-ca-file; without it, clients have no certificates"))
	}
	if c.AllowPlaintext && c.TLS.IsZero() && c.PeerTLS.IsZero() {
		errs = append(errs, flagError("allow-plaintext", "needs --cert-file or --peer-cert-file; without them, all connections are plaintext"))
	}
	return errors.Join(errs...)
}

// validatePeerAllowlist validates the allowlist of peer certificate CNs and URIs.
func (c *Config) validatePeerAllowlist() error {
	var errs []error
	check := func(flag string, names []string) {
		if len(names) > 0 && c.PeerTLS.TrustedCA == "" {
			errs = append(errs, flagError(flag, "needs --peer-trusted-ca-file; without it, other members have no certificates"))
		}
		if slices.Contains(names, "") {
			errs = append(errs, flagError(flag, "has an empty name"))
		}
	}
	check("peer-cert-allowed-cn", c.PeerAllowed.CommonNames)
	check("peer-cert-allowed-uri", c.PeerAllowed.URIs)
	for _, name := range c.PeerAllowed.URIs {
		if u, err := url.Parse(name); name != "" && (err != nil || u.Scheme == "" || strings.Contains(name, "*")) {
			errs = append(errs, flagError("peer-cert-allowed-uri", "%q is not a whole URI, such as spiffe://example.org/ns/db/sa/metasrv", name))
		}
	}
	return errors.Join(errs...)
}

// validateTLSFiles checks that the TLS file options of one port are consistent. prefix is the flag
// prefix: "" or "peer-".
func validateTLSFiles(prefix string, f certs.Files, authenticates bool) error {
	var errs []error
	if f.Cert == "" && (f.Key != "" || f.TrustedCA != "" || authenticates) {
		errs = append(errs, flagError(prefix+"cert-file", "is needed for TLS; name the certificate of this member"))
	}
	if f.Key == "" && f.Cert != "" {
		errs = append(errs, flagError(prefix+"key-file", "is needed beside --%scert-file", prefix))
	}
	if f.TrustedCA == "" && authenticates {
		errs = append(errs, flagError(prefix+"trusted-ca-file", "is needed beside --%sclient-cert-auth; name the CA that signs the certificates", prefix))
	}
	return errors.Join(errs...)
}

// requiresClientCert reports whether a port configured with f requires client certificates.
func (c *Config) requiresClientCert(f certs.Files) bool {
	return f.Cert != "" && f.TrustedCA != "" && !c.AllowPlaintext
}

// checkMemberCertificate returns an error if the role or key usage of cert is invalid for a member.
func (c *Config) checkMemberCertificate(cert *x509.Certificate) error {
	err := certs.CheckRole(cert, certs.RoleMember)
	if err == nil && !certs.AllowsServerAuth(cert) {
		err = fmt.Errorf("the certificate of %q is for clients only", cert.Subject.CommonName)
	}
	if err != nil {
		return fmt.Errorf("%w; create one for this member: metactl cert create-member %s", err, shell.Arg(cmp.Or(c.NodeID, "ID"), "--host HOSTS"))
	}
	return nil
}

// loadClientPortTLS loads the TLS files of the gRPC and HTTP ports. It returns nil if TLS is not
// configured.
func (c *Config) loadClientPortTLS() (*access.TLS, error) {
	if c.TLS.IsZero() {
		return nil, nil
	}
	store, err := certs.OpenChecked(c.TLS, c.checkMemberCertificate, c.Logger)
	if err != nil {
		return nil, flagError("cert-file", "%v", err)
	}
	return &access.TLS{Certs: store, ClientCertAuth: c.requiresClientCert(c.TLS), AllowPlaintext: c.AllowPlaintext, Log: c.Logger}, nil
}

// peerNetwork returns the transport between members. It wraps the given network in TLS if PeerTLS
// is set.
func (c *Config) peerNetwork(plain peernet.Network) (peernet.Network, error) {
	if c.PeerTLS.IsZero() {
		return plain, nil
	}
	store, err := certs.OpenChecked(c.PeerTLS, c.checkMemberCertificate, c.Logger)
	if err != nil {
		return nil, flagError("peer-cert-file", "%v", err)
	}
	encrypted := &peernet.TLS{Network: plain, Certs: store, AllowPlaintext: c.AllowPlaintext, Logger: c.Logger}
	encrypted.SetAllowlist(c.PeerAllowed)
	return encrypted, nil
}

// peerAddrs returns the raft addresses of the other members. Before bootstrap, they come from
// --initial-cluster. It blocks until the raft node is open.
func (s *Server) peerAddrs(ctx context.Context) (addrs []string) {
	select {
	case <-s.member.Opened():
	case <-ctx.Done():
		return nil
	}
	status := s.member.PeerStatus()
	addrs = seq.Map(status.Peers, func(p raftfsm.Server) string { return p.RaftAddr })
	// Include the addresses reported by peers, because the leader may have joined or moved while
	// this member was down.
	addrs = append(addrs, status.ReportedAddrs...)
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// certStoresByPort returns the member's certificate stores, keyed by port name ("client" or
// "peer").
func certStoresByPort(clients *access.TLS, peers peernet.Network) map[string]*certs.Store {
	stores := map[string]*certs.Store{}
	if clients != nil {
		stores["client"] = clients.Certs
	}
	if encrypted, is := peers.(*peernet.TLS); is {
		stores["peer"] = encrypted.Certs
	}
	return stores
}
