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

// dialBackTimeout limits the check whether a member serves with a certificate.
const dialBackTimeout = 2 * time.Second

// Allowed has the names that identify the certificates of members. A certificate needs one of them.
type Allowed struct {
	// CommonNames are common names of subjects.
	CommonNames []string
	// URIs are subject alternative names, such as SPIFFE IDs.
	URIs []string
}

// IsZero reports whether there are no names.
func (a Allowed) IsZero() bool { return len(a.CommonNames)+len(a.URIs) == 0 }

func (a Allowed) has(cert *x509.Certificate) bool {
	return slices.Contains(a.CommonNames, cert.Subject.CommonName) ||
		slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return slices.Contains(a.URIs, u.String()) })
}

// Allow sets the names that later incoming connections need. Without names, the role decides.
func (t *TLS) Allow(names Allowed) {
	if names.IsZero() {
		t.allowed.Store(nil)
		return
	}
	t.allowed.Store(&names)
}

// IdentifiesMembers reports whether t tells members from other owners of a certificate of its CA.
func (t *TLS) IdentifiesMembers() bool {
	own := t.Certs.Certificate()
	return t.allowed.Load() != nil || own != nil && certs.RoleOf(own) == certs.RoleMember
}

// checkMember returns an error for a verified certificate that is not the certificate of a member.
// Clients, datanodes and unrelated workloads may have certificates of the same CA.
//
// A cluster may have certificates with and without the role, for example while they are replaced.
// So a certificate without a role also passes if a member's raft address serves with it.
func (t *TLS) checkMember(cert *x509.Certificate) error {
	name := certs.NameOf(cert)
	if !certs.ForServers(cert) {
		return fmt.Errorf("the certificate of %q is for a client, not for a member", name)
	}
	if err := certs.CheckRole(cert, certs.RoleMember); err != nil {
		return err
	}
	switch allowed := t.allowed.Load(); {
	case allowed != nil && !allowed.has(cert):
		return fmt.Errorf("the certificate of %q has none of the names in --peer-cert-allowed-cn and --peer-cert-allowed-uri", name)
	case allowed != nil, certs.RoleOf(cert) == certs.RoleMember, !t.IdentifiesMembers(), t.servedByMember(cert):
		return nil
	}
	return fmt.Errorf("the certificate of %q names no role, and no member serves with it; it needs the organization %s%s, "+
		"or a name in --peer-cert-allowed-cn or --peer-cert-allowed-uri", name, certs.RolePrefix, certs.RoleMember)
}

// servedByMember reports whether the raft address of a member presents a certificate. It dials only
// the hosts for which the certificate is valid. It dials them together, because one may hang.
func (t *TLS) servedByMember(cert *x509.Certificate) bool {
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

// certificateAt returns the verified certificate of the server at an address, or nil.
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
