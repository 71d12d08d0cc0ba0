package server

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// securitySettings returns this member's current TLS and authentication settings.
func (s *Server) securitySettings() *metasrvpb.SecuritySettings {
	c := &s.cfg
	set := &metasrvpb.SecuritySettings{
		Auth: c.Auth, Tls: c.TLS.Cert != "", ClientCertificates: c.TLS.TrustedCA != "",
		PeerTls: c.PeerTLS.Cert != "", PeerCertificates: c.PeerTLS.TrustedCA != "", AllowPlaintext: c.AllowPlaintext,
	}
	s.member.Glance(func(v state.View) { set.AuthRequired = auth.IsRequired(v) })
	if set.ClientCertificates {
		set.ClientCas = digestOfCAs(s.tls.Certs)
	}
	if c.TLS.CRL != "" {
		set.RevokedCertificates = new(uint64(s.tls.Certs.RevokedCount()))
	}
	if peers, encrypts := c.Network.(*peernet.TLS); encrypts && set.PeerCertificates {
		set.PeerIdentity, set.PeerCas = peers.CanIdentifyMemberCerts(), digestOfCAs(peers.Certs)
	}
	return set
}

// digestOfCAs returns a short, order-independent hash of the store's trusted CAs.
func digestOfCAs(store *certs.Store) string {
	cas := seq.Map(store.CAs(), func(ca *x509.Certificate) string { return string(ca.Raw) })
	slices.Sort(cas)
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(cas), "")))
	return hex.EncodeToString(sum[:4])
}
