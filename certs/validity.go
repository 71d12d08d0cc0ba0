package certs

import (
	"crypto/x509"
	"slices"
	"time"
)

// Validity is the time in which certificates are valid. It is zero if there are none.
type Validity struct{ From, Until time.Time }

// expiryWarning is how long before its expiry a certificate can count as expiring soon.
const expiryWarning = 14 * 24 * time.Hour

// EndsSoon reports whether v ends within 14 days, and four fifths of it have passed. Certificates
// that live for hours are renewed late, so the days alone would always warn.
func (v Validity) EndsSoon(now time.Time) bool {
	left := v.Until.Sub(now)
	return !v.Until.IsZero() && left < expiryWarning && left < v.Until.Sub(v.From)/5
}

// ValidityOf returns when a certificate is valid.
func ValidityOf(cert *x509.Certificate) Validity { return Validity{cert.NotBefore, cert.NotAfter} }

// Validity returns when the local certificate and the trusted CAs are valid. It reads the files
// again if they have changed.
//
// The local certificate expires with the earliest expiry in its chain. For the CAs, the result is
// the earliest expiry among its issuers. If no trusted CA issued it, the result is the latest
// expiry, because the file may still have a replaced CA.
func (s *Store) Validity() (own, cas Validity) {
	c := s.current()
	return c.certValid, c.casValid
}

// warnInterval is the shortest time between two log lines about a certificate that is not valid.
const warnInterval = time.Hour

// warnIfInvalid logs that the local certificate is not valid now. Without that line, the log would
// only have connections that others refuse. The caller holds s.mu.
func (s *Store) warnIfInvalid(now time.Time) {
	v := s.content.certValid
	early := now.Before(v.From)
	switch {
	case s.content.cert == nil || !early && !now.After(v.Until):
		s.warnedAt = time.Time{}
		return
	case !s.warnedAt.IsZero() && now.Sub(s.warnedAt) < warnInterval:
		return
	}
	s.warnedAt = now
	if early {
		s.log.Error("this certificate is not valid yet, so others refuse it: is the clock of this machine slow?", "cert", s.files.Cert, "from", v.From)
		return
	}
	s.log.Error("this certificate has expired, so others refuse it: renew it", "cert", s.files.Cert, "until", v.Until)
}

// chainValidity returns when all certificates of a chain are valid.
func chainValidity(chain []*x509.Certificate) (v Validity) {
	for i, c := range chain {
		if i == 0 || c.NotBefore.After(v.From) {
			v.From = c.NotBefore
		}
		if i == 0 || c.NotAfter.Before(v.Until) {
			v.Until = c.NotAfter
		}
	}
	return v
}

// validityOfCAs returns the second result of Store.Validity.
func (c *content) validityOfCAs() Validity {
	if c.cas == nil {
		return Validity{}
	}
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	if chains, err := c.verify(c.chain, c.certValid.From); err == nil && len(longestLived(chains)) > 1 {
		return ValidityOf(slices.MinFunc(longestLived(chains)[1:], byEnd))
	}
	return ValidityOf(slices.MaxFunc(c.caList, byEnd))
}
