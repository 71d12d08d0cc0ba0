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
	// recheckPeriod is the time between two checks of the open connections.
	recheckPeriod = time.Second
	// revokedGrace is how long the connection of a revoked certificate stays open. Meanwhile the
	// server refuses its requests with the reason: see CheckRevoked.
	revokedGrace = 2 * time.Second
)

// errRenewed is the reason for closing a connection after the local certificate was renewed.
var errRenewed = errors.New("the own certificate was renewed")

// Conn is a network connection below TLS. After its handshake, the store closes it if the
// certificate of the other side is revoked, or if its CA is removed. The other side then connects
// again with its current files. Certificates that only expire keep their connections.
type Conn struct {
	net.Conn
	store    *Store
	accepted bool
	// closeOnRenewal closes the connection when the local certificate is renewed: see Outgoing.
	closeOnRenewal bool

	// own is the content of the store when the handshake began. presented has the certificates of
	// the other side, and verifiedAt is when they were verified.
	own        *content
	presented  []*x509.Certificate
	verifiedAt time.Time
	// chains has the verified chains from the peer's certificates to the pool cas.
	chains atomic.Pointer[[][]*x509.Certificate]
	cas    *x509.CertPool
	// revokedAt is when the revocation was noticed, or zero.
	revokedAt time.Time
	// closed is protected by the mutex of openConns.
	closed bool
}

// Incoming returns a Conn for an accepted connection. The store may be nil.
func (s *Store) Incoming(raw net.Conn) *Conn { return &Conn{Conn: raw, store: s, accepted: true} }

// Outgoing returns a Conn for the connection of a client. A server sees a renewed certificate only
// in a handshake, and would warn of the old one. So the store also closes this connection if its
// own certificate expires soon and has been renewed.
func (s *Store) Outgoing(raw net.Conn) *Conn { return &Conn{Conn: raw, store: s, closeOnRenewal: true} }

// Handshake calls run, which makes a TLS handshake on c with config. It modifies config. If an
// incoming handshake fails because of a certificate, the store reports a Refusal.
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

// recheck returns why the connection must be closed, or nil.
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

// openConns has the open connections of a store.
type openConns struct {
	mu    sync.Mutex
	conns map[*Conn]struct{}
	// checking says that a check is scheduled or runs. So checks never overlap.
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

// track checks a connection regularly until it is closed.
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

// recheck checks the open connections. While there are any, it schedules the next check.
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

// Clients returns the verified chain of each open incoming connection. It adds the chains that
// were refused in the last minutes because they have expired. Each chain ends with a trusted CA.
func (s *Store) Clients() [][]*x509.Certificate {
	chains := s.refusals.expiredChains(time.Now())
	for _, c := range s.open.list() {
		if c.accepted {
			chains = append(chains, longestLived(*c.chains.Load()))
		}
	}
	return chains
}
