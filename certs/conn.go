package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// revalidateInterval is the interval at which the certificates of open connections are
	// revalidated.
	revalidateInterval = time.Second
	// revocationGracePeriod is how long a connection stays open after its certificate is revoked.
	// The delay lets the server reject requests with an explanatory error. See CheckRevoked.
	revocationGracePeriod = 2 * time.Second
)

// errLocalCertRenewed is the reason for closing a connection after the local certificate was
// renewed.
var errLocalCertRenewed = errors.New("the own certificate was renewed")

// Conn is the raw connection underneath TLS, tracked by a Store. The store closes it if the peer's
// certificate is revoked or the peer's CA becomes untrusted. The peer then reconnects with its
// current certificate. Expiry alone does not close a connection.
type Conn struct {
	net.Conn
	store    *Store
	incoming bool
	// closeOnRenewal closes the connection when the local certificate is renewed: see WrapOutgoing.
	closeOnRenewal bool

	// localMaterial is the local TLS material at the start of the handshake. peerCerts contains the
	// peer's certificates, and verifiedAt is when they were verified.
	localMaterial *tlsMaterial
	peerCerts     []*x509.Certificate
	verifiedAt    time.Time
	// chains contains the peer's certificate chains, as verified against the CA pool in c.cas.
	chains atomic.Pointer[[][]*x509.Certificate]
	cas    *x509.CertPool
	// revokedAt is when the peer's certificate was first found to be revoked, or zero.
	revokedAt time.Time
	// closed is protected by the mutex of openConns.
	closed bool
}

// WrapIncoming returns a Conn for an accepted connection. The store may be nil.
func (s *Store) WrapIncoming(raw net.Conn) *Conn { return &Conn{Conn: raw, store: s, incoming: true} }

// WrapOutgoing returns a Conn for a dialed connection. If the local certificate is close to expiry
// and gets renewed, the store closes the connection to force a new handshake. Otherwise the server
// would keep warning about the old certificate.
func (s *Store) WrapOutgoing(raw net.Conn) *Conn {
	return &Conn{Conn: raw, store: s, closeOnRenewal: true}
}

// Handshake calls run, which must perform a TLS handshake on c with config. Handshake modifies
// config. If an incoming handshake fails because of a certificate, the store reports a
// RejectedConn.
func (c *Conn) Handshake(config *tls.Config, run func() error) error {
	if c.store == nil {
		return run()
	}
	c.localMaterial, c.verifiedAt = c.store.currentMaterial(), time.Now()
	if c.cas = config.RootCAs; c.incoming {
		c.cas = config.ClientCAs
	}
	checkChains, checkState := config.VerifyPeerCertificate, config.VerifyConnection
	config.VerifyPeerCertificate = nil
	config.VerifyConnection = func(state tls.ConnectionState) (err error) {
		c.peerCerts = state.PeerCertificates
		c.chains.Store(&state.VerifiedChains)
		if checkChains != nil {
			err = checkChains(nil, state.VerifiedChains)
		}
		if err == nil && checkState != nil {
			err = checkState(state)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: c.peerCerts, Err: err}
		}
		return nil
	}
	err := run()
	switch {
	case err != nil && c.incoming:
		c.store.reportHandshakeFailure(c, err)
	case err == nil && len(c.peerCerts) > 0:
		c.store.trackConn(c)
	}
	return err
}

// Close closes the connection.
func (c *Conn) Close() error {
	if c.store != nil {
		c.store.conns.remove(c)
	}
	return c.Conn.Close()
}

// revalidate checks the connection's certificates against the current TLS files. It returns an
// error if the connection must be closed.
func (c *Conn) revalidate(files *tlsMaterial, now time.Time) error {
	if files.cas != nil && files.cas != c.cas {
		chains, err := files.verifyChain(c.peerCerts, c.verifiedAt)
		if err != nil {
			return fmt.Errorf("its CA was removed from the trusted CAs: %w", err)
		}
		c.cas = files.cas
		c.chains.Store(&chains)
	}
	switch err := files.revoked.checkChains(nil, *c.chains.Load()); {
	case err == nil:
		c.revokedAt = time.Time{}
	case c.revokedAt.IsZero():
		c.revokedAt = now
	case now.Sub(c.revokedAt) >= revocationGracePeriod:
		return err
	}
	if c.closeOnRenewal && files.isRenewalOf(c.localMaterial, now) && now.Before(chainValidity(longestLivedChain(*c.chains.Load())).Until) {
		return errLocalCertRenewed
	}
	return nil
}

// isRenewalOf reports whether the certificate in old expires soon, and c has a valid replacement.
func (c *tlsMaterial) isRenewalOf(old *tlsMaterial, now time.Time) bool {
	if !c.certValidity.Until.After(old.certValidity.Until) || now.Before(c.certValidity.From) || now.After(c.certValidity.Until) {
		return false
	}
	if !slices.ContainsFunc(old.chain, func(cert *x509.Certificate) bool { return ValidityOf(cert).ExpiresSoon(now) }) {
		return false
	}
	// A renewal closes working connections, so first check that servers will accept the new
	// certificate.
	next, last := c.chain[0], old.chain[0]
	if RoleOf(next) != RoleOf(last) || !slices.Equal(NodesOf(next), NodesOf(last)) || !hasUsage(next, x509.ExtKeyUsageClientAuth) {
		return false
	}
	_, err := c.verifyChain(c.chain, now)
	return err == nil || len(next.AuthorityKeyId) > 0 && bytes.Equal(next.AuthorityKeyId, last.AuthorityKeyId) && len(c.chain) == len(old.chain)
}

// openConns is the set of open connections that a Store revalidates.
type openConns struct {
	mu    sync.Mutex
	conns map[*Conn]struct{}
	// checkScheduled is true while a revalidation is scheduled or running. It prevents overlapping
	// runs.
	checkScheduled bool
}

func (o *openConns) remove(c *Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.closed = true
	delete(o.conns, c)
}

func (o *openConns) list() []*Conn {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.conns))
}

// trackConn registers c for periodic certificate revalidation until it is closed.
func (s *Store) trackConn(c *Conn) {
	if c.incoming {
		s.rejections.clearExpired(c.peerCerts[0])
	}
	s.conns.mu.Lock()
	defer s.conns.mu.Unlock()
	if c.closed {
		return
	}
	if !s.conns.checkScheduled {
		s.conns.checkScheduled, s.conns.conns = true, map[*Conn]struct{}{}
		time.AfterFunc(revalidateInterval, s.revalidateConns)
	}
	s.conns.conns[c] = struct{}{}
}

// revalidateConns revalidates all open connections and closes the invalid ones. It reschedules
// itself while connections remain open.
func (s *Store) revalidateConns() {
	files, now := sync.OnceValue(s.currentMaterial), time.Now()
	for _, c := range s.conns.list() {
		if err := c.revalidate(files(), now); err != nil {
			_ = c.Close()
			if c.incoming {
				s.reportRejection(RejectedConn{Conn: c.Conn, Cert: c.peerCerts[0], Authentic: true, Err: err})
			}
		}
	}
	s.conns.mu.Lock()
	defer s.conns.mu.Unlock()
	if s.conns.checkScheduled = len(s.conns.conns) > 0; s.conns.checkScheduled {
		time.AfterFunc(revalidateInterval, s.revalidateConns)
	}
}

// ClientChains returns the verified certificate chain of each open incoming connection, plus the
// chains recently rejected as expired. Each chain ends with a trusted CA.
func (s *Store) ClientChains() [][]*x509.Certificate {
	chains := s.rejections.expiredChains(time.Now())
	for _, c := range s.conns.list() {
		if c.incoming {
			chains = append(chains, longestLivedChain(*c.chains.Load()))
		}
	}
	return chains
}
