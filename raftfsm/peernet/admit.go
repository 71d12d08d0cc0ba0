package peernet

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// dialBackTimeout is the timeout for dialling the members to check whether one of them presents a
// given certificate.
const dialBackTimeout = 2 * time.Second

// CertAllowlist is an allowlist of certificate CNs and URIs. A member's certificate must match at
// least one of them.
type CertAllowlist struct {
	// CommonNames are the allowed subject common names (CNs).
	CommonNames []string
	// URIs are subject alternative names, such as SPIFFE IDs.
	URIs []string
}

// IsZero reports whether the allowlist is empty.
func (a CertAllowlist) IsZero() bool { return len(a.CommonNames)+len(a.URIs) == 0 }

func (a CertAllowlist) matches(cert *x509.Certificate) bool {
	return slices.Contains(a.CommonNames, cert.Subject.CommonName) ||
		slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return slices.Contains(a.URIs, u.String()) })
}

// SetAllowlist sets the allowlist of certificate CNs and URIs for new incoming connections. If it
// is empty, members are identified by the role in their certificates.
func (t *TLS) SetAllowlist(names CertAllowlist) {
	if names.IsZero() {
		t.allowlist.Store(nil)
		return
	}
	t.allowlist.Store(&names)
}

// CanIdentifyMemberCerts reports whether t can distinguish member certificates from other
// certificates of the same CA. It can if an allowlist is set, or if this member's own certificate
// has the member role.
func (t *TLS) CanIdentifyMemberCerts() bool {
	own := t.Certs.Certificate()
	return t.allowlist.Load() != nil || own != nil && certs.RoleOf(own) == certs.RoleMember
}

// checkMemberCert returns an error unless the verified certificate cert belongs to a member. The
// same CA may also sign certificates for clients, datanodes and unrelated workloads.
//
// A certificate without a role is accepted if a known member presents it on its raft port. This
// allows a mix of certificates with and without roles, for example during a rotation.
func (t *TLS) checkMemberCert(cert *x509.Certificate) error {
	name := certs.NameOf(cert)
	if !certs.AllowsServerAuth(cert) {
		return fmt.Errorf("the certificate of %q is for a client, not for a member", name)
	}
	if err := certs.CheckRole(cert, certs.RoleMember); err != nil {
		return err
	}
	switch allowed := t.allowlist.Load(); {
	case allowed != nil && !allowed.matches(cert):
		return fmt.Errorf("the certificate of %q has none of the names in --peer-cert-allowed-cn and --peer-cert-allowed-uri", name)
	case allowed != nil, certs.RoleOf(cert) == certs.RoleMember, !t.CanIdentifyMemberCerts(), t.isPresentedByMember(cert):
		return nil
	}
	return fmt.Errorf("the certificate of %q names no role, and no member serves with it; it needs the organization %s%s, "+
		"or a name in --peer-cert-allowed-cn or --peer-cert-allowed-uri", name, certs.RolePrefix, certs.RoleMember)
}

// isPresentedByMember reports whether any member presents cert on its raft port. It only dials
// hosts for which cert is valid, and does so concurrently because a dial may hang.
func (t *TLS) isPresentedByMember(cert *x509.Certificate) bool {
	addrs := t.memberAddrs.Load()
	if addrs == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialBackTimeout)
	defer cancel()
	var served atomic.Bool
	var dials sync.WaitGroup
	for _, addr := range (*addrs)(ctx) {
		if host, _, err := net.SplitHostPort(addr); err != nil || cert.VerifyHostname(host) != nil {
			continue
		}
		dials.Go(func() {
			if cert.Equal(t.certificateAt(ctx, addr)) {
				served.Store(true)
				cancel()
			}
		})
	}
	dials.Wait()
	return served.Load()
}

// certificateAt returns the verified certificate of the server at addr, or nil.
func (t *TLS) certificateAt(ctx context.Context, addr string) *x509.Certificate {
	conn, err := t.Dial(ctx, addr)
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close() }()
	if encrypted, is := conn.(interface{ ConnectionState() tls.ConnectionState }); is {
		return encrypted.ConnectionState().PeerCertificates[0]
	}
	return nil
}
