package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"time"
)

const (
	// Rejections are logged at most once per certificate and host in each logRateLimitWindow, up to
	// maxLinesPerWindow lines in total.
	logRateLimitWindow = time.Minute
	maxLinesPerWindow  = 20
	// expiredChainRetention is how long a chain that was rejected as expired is still reported. It
	// exceeds gRPC's maximum reconnect backoff, so a retrying client is reported without gaps.
	expiredChainRetention = 3 * time.Minute
)

// RejectedConn describes an incoming connection that was refused or closed because of its
// certificate.
type RejectedConn struct {
	Conn net.Conn
	// Cert is nil if the client has sent no certificate.
	Cert *x509.Certificate
	// Authentic is true if a trusted CA signed Cert. Otherwise the names in Cert may be forged.
	Authentic bool
	Err       error
}

// DescribeCert returns a description of the refused certificate.
func (r RejectedConn) DescribeCert() string {
	if r.Cert == nil {
		return "no certificate"
	}
	return Describe(r.Cert)
}

// rejectionTracker tracks recently refused connections, and rate-limits their log lines.
type rejectionTracker struct {
	mu     sync.Mutex
	notify func(RejectedConn)
	// logged contains the keys logged since windowStart. suppressed counts the events dropped since
	// the last log line.
	logged      map[string]bool
	windowStart time.Time
	suppressed  int
	// lastFailure describes the most recent certificate failure, which occurred at lastFailureAt.
	lastFailure   string
	lastFailureAt time.Time
	// expired maps an owner's name to its most recently rejected expired chain. Only chains signed
	// by a trusted CA are stored.
	expired map[string]expiredChain
}

type expiredChain struct {
	chain     []*x509.Certificate
	refusedAt time.Time
}

// OnRejection registers a callback for connections rejected because of their certificate. notify
// must not block.
func (s *Store) OnRejection(notify func(RejectedConn)) {
	s.rejections.mu.Lock()
	defer s.rejections.mu.Unlock()
	s.rejections.notify = notify
}

// LastRejection describes the most recent certificate rejection, by either side, on an incoming
// connection. It returns "" if there was none in the last minute.
func (s *Store) LastRejection() string {
	s.rejections.mu.Lock()
	defer s.rejections.mu.Unlock()
	if time.Since(s.rejections.lastFailureAt) > logRateLimitWindow {
		return ""
	}
	return strings.ToValidUTF8(s.rejections.lastFailure, "?")
}

// reportHandshakeFailure logs and reports a failed incoming handshake. It ignores errors unrelated
// to certificates.
func (s *Store) reportHandshakeFailure(c *Conn, err error) {
	if failed, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		presented := failed.UnverifiedCertificates
		chains, forged := c.localMaterial.verifyChain(presented, chainValidity(presented).From)
		if forged == nil && c.localMaterial.revoked.checkChains(nil, chains) == nil {
			s.rejections.recordIfExpired(longestLivedChain(chains), time.Now())
		}
		s.reportRejection(RejectedConn{Conn: c.Conn, Cert: leafOf(presented), Authentic: forged == nil, Err: failed.Err})
		return
	}
	switch {
	case !strings.Contains(err.Error(), "certificate"): // package tls has no types for these errors
	case !IsAlert(err):
		s.reportRejection(RejectedConn{Conn: c.Conn, Cert: leafOf(c.peerCerts), Err: err})
	default:
		s.logRejection("the other side of a connection refused the certificate of this process", RejectedConn{Conn: c.Conn, Cert: leafOf(c.localMaterial.chain), Err: err})
	}
}

func (s *Store) reportRejection(r RejectedConn) {
	s.logRejection("refused a certificate", r)
	s.rejections.mu.Lock()
	notify := s.rejections.notify
	s.rejections.mu.Unlock()
	if notify != nil {
		notify(r)
	}
}

func (s *Store) logRejection(message string, r RejectedConn) {
	remote := r.Conn.RemoteAddr().String()
	host, _, _ := net.SplitHostPort(remote)
	s.rejections.mu.Lock()
	s.rejections.lastFailure, s.rejections.lastFailureAt = fmt.Sprintf("from %s: %s: %s: %.300v", host, message, r.DescribeCert(), r.Err), time.Now()
	s.rejections.mu.Unlock()
	if suppressed, allowed := s.rejections.allowLogLine(host+" "+r.DescribeCert(), time.Now()); allowed {
		s.log.Warn(message, "cert", r.DescribeCert(), "error", r.Err, "remote_addr", remote, "local_addr", r.Conn.LocalAddr().String(), "suppressed", suppressed)
	}
}

// allowLogLine applies the log rate limit to the event with the given key. If logging is allowed,
// it also returns the number of events suppressed since the last line.
func (r *rejectionTracker) allowLogLine(key string, now time.Time) (suppressed int, allowed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.windowStart) >= logRateLimitWindow {
		r.logged, r.windowStart = map[string]bool{}, now
	}
	if r.logged[key] || len(r.logged) >= maxLinesPerWindow {
		r.suppressed++
		return 0, false
	}
	r.logged[key] = true
	suppressed, r.suppressed = r.suppressed, 0
	return suppressed, true
}

func (r *rejectionTracker) recordIfExpired(chain []*x509.Certificate, now time.Time) {
	if !now.After(chainValidity(chain).Until) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.expired == nil {
		r.expired = map[string]expiredChain{}
	}
	r.expired[NameOf(chain[0])] = expiredChain{chain, now}
}

// clearExpired drops the expired chain recorded for a client that has since presented an accepted
// certificate.
func (r *rejectionTracker) clearExpired(accepted *x509.Certificate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.expired, NameOf(accepted))
}

func (r *rejectionTracker) expiredChains(now time.Time) (chains [][]*x509.Certificate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.expired, func(_ string, e expiredChain) bool { return now.Sub(e.refusedAt) > expiredChainRetention })
	for _, e := range r.expired {
		chains = append(chains, e.chain)
	}
	return chains
}
