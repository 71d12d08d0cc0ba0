package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// NameOf returns the name of a certificate's owner: the common name, or else the first URI or DNS
// name.
func NameOf(cert *x509.Certificate) string {
	switch {
	case cert.Subject.CommonName != "":
		return cert.Subject.CommonName
	case len(cert.URIs) > 0:
		return cert.URIs[0].String()
	case len(cert.DNSNames) > 0:
		return cert.DNSNames[0]
	}
	return cert.Subject.String()
}

// Describe returns a description of a certificate for messages. It truncates the names, which are
// untrusted.
func Describe(cert *x509.Certificate) string {
	return fmt.Sprintf("certificate of %.128q (issuer %.64q, serial %.20X)", NameOf(cert), cert.Issuer.CommonName, cert.SerialNumber.Bytes())
}

// verifyChain verifies the presented certificates, a leaf followed by its intermediates, and
// returns the valid chains. If no chain is currently valid, it retries as of fallbackTime.
func (c *tlsMaterial) verifyChain(presented []*x509.Certificate, fallbackTime time.Time) ([][]*x509.Certificate, error) {
	if len(presented) == 0 {
		return nil, errors.New("there is no certificate")
	}
	options := x509.VerifyOptions{Roots: c.cas, Intermediates: poolOf(presented[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if chains, err := presented[0].Verify(options); err == nil {
		return chains, nil
	}
	options.CurrentTime = fallbackTime
	return presented[0].Verify(options)
}

// longestLivedChain returns the chain that expires last. This chain determines the effective
// expiry, because one valid chain is enough to accept a certificate.
func longestLivedChain(chains [][]*x509.Certificate) []*x509.Certificate {
	return slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return chainValidity(a).Until.Compare(chainValidity(b).Until) })
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}

// leafOf returns the first certificate of a chain, or nil if the chain is empty.
func leafOf(chain []*x509.Certificate) *x509.Certificate {
	if len(chain) == 0 {
		return nil
	}
	return chain[0]
}
