package certs

import (
	"crypto/x509"
	"slices"
	"time"
)

// Validity is the validity period of one or more certificates. The zero value means no certificate.
type Validity struct{ From, Until time.Time }

// expiryWarningPeriod is the maximum remaining lifetime at which a certificate counts as expiring
// soon.
const expiryWarningPeriod = 14 * 24 * time.Hour

// ExpiresSoon reports whether the remaining lifetime is under both 14 days and a fifth of the total
// lifetime. The second limit keeps short-lived certificates from always counting as expiring.
func (v Validity) ExpiresSoon(now time.Time) bool {
	left := v.Until.Sub(now)
	return !v.Until.IsZero() && left < expiryWarningPeriod && left < v.Until.Sub(v.From)/5
}

// ValidityOf returns the validity period of cert.
func ValidityOf(cert *x509.Certificate) Validity { return Validity{cert.NotBefore, cert.NotAfter} }

// Validity returns the validity periods of the local certificate and of the trusted CAs. It reloads
// changed files first.
//
// The certificate's period ends at the earliest expiry in its chain. The CA period comes from the
// earliest-expiring issuer of the certificate. If the certificate has no trusted issuer, the
// latest-expiring trusted CA is used, because the other CAs may be retired.
func (s *Store) Validity() (own, cas Validity) {
	c := s.currentMaterial()
	return c.certValidity, c.caValidity
}

// warnInterval is the minimum interval between log lines about an invalid local certificate.
const warnInterval = time.Hour

// warnIfInvalid logs an error if the local certificate is expired or not yet valid. Otherwise the
// log would show rejected connections without their cause. The caller must hold s.mu.
func (s *Store) warnIfInvalid(now time.Time) {
	v := s.material.certValidity
	early := now.Before(v.From)
	switch {
	case s.material.cert == nil || !early && !now.After(v.Until):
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

// chainValidity returns the period in which all certificates in chain are valid.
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

// validityOfCAs returns the validity period of the trusted CAs, as defined by Store.Validity.
func (c *tlsMaterial) validityOfCAs() Validity {
	if c.cas == nil {
		return Validity{}
	}
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	if chains, err := c.verifyChain(c.chain, c.certValidity.From); err == nil && len(longestLivedChain(chains)) > 1 {
		return ValidityOf(slices.MinFunc(longestLivedChain(chains)[1:], byEnd))
	}
	return ValidityOf(slices.MaxFunc(c.caList, byEnd))
}
