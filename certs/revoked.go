package certs

import (
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"time"
)

// revocationDelay is how long CheckRevoked caches the revocation lists.
const revocationDelay = time.Second

// revocations has the certificates in a file with certificate revocation lists.
type revocations map[revocation]struct{}

// revocation identifies a certificate: its issuer, encoded, and its serial number.
type revocation struct{ issuer, serial string }

func revocationOf(issuer []byte, serial *big.Int) revocation {
	return revocation{string(issuer), string(serial.Bytes())}
}

// readRevocations reads a file with lists in the PEM or the DER format. The lists apply as long as
// they are in the file, also after their next update was due.
func readRevocations(path string) (revocations, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	lists, err := ParseRevocationLists(text)
	if err != nil {
		return nil, fmt.Errorf("%s has no valid certificate revocation list: %w", path, err)
	}
	revoked := revocations{}
	for _, list := range lists {
		for _, entry := range list.RevokedCertificateEntries {
			revoked[revocationOf(list.RawIssuer, entry.SerialNumber)] = struct{}{}
		}
	}
	return revoked, nil
}

// check returns an error if a chain has a revoked certificate. It can be a VerifyPeerCertificate of
// package tls.
func (r revocations) check(_ [][]byte, chains [][]*x509.Certificate) error {
	for _, chain := range chains {
		for _, cert := range chain {
			if _, revoked := r[revocationOf(cert.RawIssuer, cert.SerialNumber)]; revoked {
				return fmt.Errorf("the certificate of %q was revoked", cert.Subject.CommonName)
			}
		}
	}
	return nil
}

// cachedContent is the content of the store, and the time at which it was cached.
type cachedContent struct {
	content *content
	at      time.Time
}

// CheckRevoked returns an error if the verified certificates of an open connection have been
// revoked. It notices a changed list within a second. A nil store has no list.
func (s *Store) CheckRevoked(chains [][]*x509.Certificate) error {
	if s == nil {
		return nil
	}
	last := s.cached.Load()
	if last == nil || time.Since(last.at) > revocationDelay {
		last = &cachedContent{s.current(), time.Now()}
		s.cached.Store(last)
	}
	return last.content.revoked.check(nil, chains)
}
