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
	// recheckPeriod is the interval at which the certificates of open connections are revalidated.
	recheckPeriod = time.Second
	// revokedGrace is how long a connection stays open after its certificate is revoked. The delay
	// lets the server reject requests with an explanatory error. See CheckRevoked.
	revokedGrace = 2 * time.Second
)

// errRenewed is the reason for closing a connection after the local certificate was renewed.
var errRenewed = errors.New("the own certificate was renewed")

// Conn is the raw connection underneath TLS, tracked by a Store. The store closes it if the peer's
// certificate is revoked or the peer's CA becomes untrusted. The peer then reconnects with its
// current certificate. Expiry alone does not close a connection.
type Conn struct {
	net.Conn
	store    *Store
	accepted bool
	// closeOnRenewal closes the connection when the local certificate is renewed: see Outgoing.
	closeOnRenewal bool

	// own is the local TLS material at the start of the handshake. presented contains the peer's
	// certificates, and verifiedAt is when they were verified.
	own        *content
	presented  []*x509.Certificate
	verifiedAt time.Time
	// chains contains the peer's certificate chains, as verified against cas.
	chains atomic.Pointer[[][]*x509.Certificate]
	cas    *x509.CertPool
	// revokedAt is when the peer's certificate was first found to be revoked, or zero.
	revokedAt time.Time
	// closed is protected by the mutex of openConns.
	closed bool
}

// Incoming returns a Conn for an accepted connection. The store may be nil.
func (s *Store) Incoming(raw net.Conn) *Conn { return &Conn{Conn: raw, store: s, accepted: true} }

// Outgoing returns a Conn for a dialed connection. The store also closes this connection when a
// local certificate that is about to expire is renewed. Without a new handshake, the server would
// keep warning about the old certificate.
func (s *Store) Outgoing(raw net.Conn) *Conn { return &Conn{Conn: raw, store: s, closeOnRenewal: true} }

// Handshake calls run, which must perform a TLS handshake on c with config. Handshake modifies
// config. If an incoming handshake fails because of a certificate, the store reports a Refusal.
func (c *Conn) Handshake(config *tls.Config, run func() error) error {
	if c.store == nil {
		return run()
	}
	c.own, c.verifiedAt = c.store.current(), time.Now()
	if c.cas = config.RootCAs; c.accepted {
		c.cas = config.ClientCAs
	}
	checkChains, checkState := config.VerifyPeerCertificate, config.VerifyConnection
	config.VerifyPeerCertificate = nil
	config.VerifyConnection = func(state tls.ConnectionState) (err error) {
		c.presented = state.PeerCertificates
		c.chains.Store(&state.VerifiedChains)
		if checkChains != nil {
			err = checkChains(nil, state.VerifiedChains)
		}
		if err == nil && checkState != nil {
			err = checkState(state)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: c.presented, Err: err}
		}
		return nil
	}
	err := run()
	switch {
	case err != nil && c.accepted:
		c.store.handshakeFailed(c, err)
	case err == nil && len(c.presented) > 0:
		c.store.track(c)
	}
	return err
}

// Close closes the connection.
func (c *Conn) Close() error {
	if c.store != nil {
		c.store.open.remove(c)
	}
	return c.Conn.Close()
}

// recheck revalidates the connection against the current TLS files. It returns an error if the
// connection must be closed.
func (c *Conn) recheck(files *content, now time.Time) error {
	if files.cas != nil && files.cas != c.cas {
		chains, err := files.verify(c.presented, c.verifiedAt)
		if err != nil {
			return fmt.Errorf("its CA was removed from the trusted CAs: %w", err)
		}
		c.cas = files.cas
		c.chains.Store(&chains)
	}
	switch err := files.revoked.check(nil, *c.chains.Load()); {
	case err == nil:
		c.revokedAt = time.Time{}
	case c.revokedAt.IsZero():
		c.revokedAt = now
	case now.Sub(c.revokedAt) >= revokedGrace:
		return err
	}
	if c.closeOnRenewal && files.renews(c.own, now) && now.Before(chainValidity(longestLived(*c.chains.Load())).Until) {
		return errRenewed
	}
	return nil
}

// renews reports whether the certificate in old expires soon, and c has a valid replacement.
func (c *content) renews(old *content, now time.Time) bool {
	if !c.certValid.Until.After(old.certValid.Until) || now.Before(c.certValid.From) || now.After(c.certValid.Until) {
		return false
	}
	if !slices.ContainsFunc(old.chain, func(cert *x509.Certificate) bool { return ValidityOf(cert).EndsSoon(now) }) {
		return false
	}
	// Keep a working connection if the new certificate is invalid.
	next, last := c.chain[0], old.chain[0]
	if RoleOf(next) != RoleOf(last) || !slices.Equal(NodesOf(next), NodesOf(last)) || !hasUsage(next, x509.ExtKeyUsageClientAuth) {
		return false
	}
	_, err := c.verify(c.chain, now)
	return err == nil || len(next.AuthorityKeyId) > 0 && bytes.Equal(next.AuthorityKeyId, last.AuthorityKeyId) && len(c.chain) == len(old.chain)
}

// openConns is the set of open connections that a Store revalidates.
type openConns struct {
	mu    sync.Mutex
	conns map[*Conn]struct{}
	// checking is true while a revalidation is scheduled or running. It prevents overlapping runs.
	checking bool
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

// track registers c for periodic certificate revalidation until it is closed.
func (s *Store) track(c *Conn) {
	if c.accepted {
		s.refusals.forget(c.presented[0])
	}
	s.open.mu.Lock()
	defer s.open.mu.Unlock()
	if c.closed {
		return
	}
	if !s.open.checking {
		s.open.checking, s.open.conns = true, map[*Conn]struct{}{}
		time.AfterFunc(recheckPeriod, s.recheck)
	}
	s.open.conns[c] = struct{}{}
}

// recheck revalidates all open connections and closes the invalid ones. It reschedules itself while
// connections remain open.
func (s *Store) recheck() {
	files, now := sync.OnceValue(s.current), time.Now()
	for _, c := range s.open.list() {
		if err := c.recheck(files(), now); err != nil {
			_ = c.Close()
			if c.accepted {
				s.refuse(Refusal{Conn: c.Conn, Cert: c.presented[0], Authentic: true, Err: err})
			}
		}
	}
	s.open.mu.Lock()
	defer s.open.mu.Unlock()
	if s.open.checking = len(s.open.conns) > 0; s.open.checking {
		time.AfterFunc(recheckPeriod, s.recheck)
	}
}

// Clients returns the verified certificate chain of each open incoming connection, plus the chains
// recently rejected as expired. Each chain ends with a trusted CA.
func (s *Store) Clients() [][]*x509.Certificate {
	chains := s.refusals.expiredChains(time.Now())
	for _, c := range s.open.list() {
		if c.accepted {
			chains = append(chains, longestLived(*c.chains.Load()))
		}
	}
	return chains
}
