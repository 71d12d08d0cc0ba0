package certs

import (
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"time"
)

// revocationCacheTTL is how long CheckRevoked caches the revocation lists.
const revocationCacheTTL = time.Second

// revokedCertSet is the set of certificates listed in a CRL file.
type revokedCertSet map[revokedCertID]struct{}

// revokedCertID identifies a revoked certificate by its DER-encoded issuer and its serial number.
type revokedCertID struct{ issuer, serial string }

func newRevokedCertID(issuer []byte, serial *big.Int) revokedCertID {
	return revokedCertID{string(issuer), string(serial.Bytes())}
}

// readRevocations reads a CRL file in PEM or DER format. NextUpdate is ignored: a CRL applies as
// long as it is in the file.
func readRevocations(path string) (revokedCertSet, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	lists, err := ParseRevocationLists(text)
	if err != nil {
		return nil, fmt.Errorf("%s has no valid certificate revocation list: %w", path, err)
	}
	revoked := revokedCertSet{}
	for _, list := range lists {
		for _, entry := range list.RevokedCertificateEntries {
			revoked[newRevokedCertID(list.RawIssuer, entry.SerialNumber)] = struct{}{}
		}
	}
	return revoked, nil
}

// checkChains returns an error if any chain contains a revoked certificate. Its signature matches
// tls.Config.VerifyPeerCertificate.
func (r revokedCertSet) checkChains(_ [][]byte, chains [][]*x509.Certificate) error {
	for _, chain := range chains {
		for _, cert := range chain {
			if _, revoked := r[newRevokedCertID(cert.RawIssuer, cert.SerialNumber)]; revoked {
				return fmt.Errorf("the certificate of %q was revoked", cert.Subject.CommonName)
			}
		}
	}
	return nil
}

// cachedTLSMaterial is a snapshot of the store's parsed files, with the time at which it was taken.
type cachedTLSMaterial struct {
	material *tlsMaterial
	cachedAt time.Time
}

// CheckRevoked returns an error if any certificate in chains is revoked. Changes to the CRL file
// take effect within a second. On a nil Store, it returns nil.
func (s *Store) CheckRevoked(chains [][]*x509.Certificate) error {
	if s == nil {
		return nil
	}
	last := s.cached.Load()
	if last == nil || time.Since(last.cachedAt) > revocationCacheTTL {
		last = &cachedTLSMaterial{s.currentMaterial(), time.Now()}
		s.cached.Store(last)
	}
	return last.material.revoked.checkChains(nil, chains)
}
