package issue

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// ParseCA parses a CA's certificate and key. The key must be unencrypted, in PKCS #8, PKCS #1 or
// SEC 1 form. pair.Cert may also contain the CA's issuers and unrelated CAs, in any order.
func ParseCA(pair Pair) (*CA, error) {
	all, err := certs.ParseCertificates(pair.Cert)
	if err != nil {
		return nil, fmt.Errorf("certificate of the CA: %w", err)
	}
	key, err := parseKey(pair.Key)
	if err != nil {
		return nil, fmt.Errorf("key of the CA: %w", err)
	}
	// Sort by descending expiry, so that the longest-lived certificate is chosen if a CA was
	// renewed with the same key.
	slices.SortStableFunc(all, func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	i := slices.IndexFunc(all, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(key.Public())
	})
	if i < 0 {
		return nil, errors.New("the key does not belong to the certificate of the CA")
	}
	if !isCA(all[i]) {
		return nil, fmt.Errorf("the certificate of %q is not the certificate of a CA", all[i].Subject.CommonName)
	}
	return &CA{Pair: pair, cert: all[i], chain: chainOf(all[i], all), bundle: all, key: key}, nil
}

func parseKey(text []byte) (crypto.Signer, error) {
	blocks := certs.PEMBlocks(text, "PRIVATE KEY")
	if len(blocks) == 0 {
		return nil, errors.New("found no private key in the PEM format")
	}
	block := blocks[0]
	if strings.Contains(block.Type+block.Headers["Proc-Type"], "ENCRYPTED") {
		return nil, errors.New("it is encrypted; make a decrypted copy with: openssl pkey -in ENCRYPTED -out DECRYPTED")
	}
	// Try every key format, because some tools write the wrong PEM block type.
	if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if signer, ok := key.(crypto.Signer); err == nil && ok {
		return signer, nil
	}
	return nil, fmt.Errorf("the %s is damaged or not supported; it can be RSA, ECDSA with a NIST curve, or Ed25519", block.Type)
}

// isCA reports whether cert is a CA certificate. X.509 v1 has no basic constraints extension, so
// any v1 root counts as a CA.
func isCA(cert *x509.Certificate) bool { return cert.IsCA || cert.Version == 1 && isRoot(cert) }

func isRoot(cert *x509.Certificate) bool { return bytes.Equal(cert.RawSubject, cert.RawIssuer) }

// chainOf returns cert followed by its issuers. The chain ends at a root, or when the next issuer
// is not among candidates.
func chainOf(cert *x509.Certificate, candidates []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{cert}
	for !isRoot(cert) {
		i := slices.IndexFunc(candidates, func(c *x509.Certificate) bool {
			return !slices.Contains(chain, c) && bytes.Equal(c.RawSubject, cert.RawIssuer) && cert.CheckSignatureFrom(c) == nil
		})
		if i < 0 {
			break
		}
		cert = candidates[i]
		chain = append(chain, cert)
	}
	return chain
}

func checkExpiry(ca *x509.Certificate, now time.Time) error {
	if now.After(ca.NotAfter) {
		return fmt.Errorf("the CA %q expired at %s; renew it, or change the CA", ca.Subject.CommonName, ca.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

// clampValidity restricts the validity period of template to the period in which the CA's whole
// chain is valid.
func (ca *CA) clampValidity(template *x509.Certificate, now time.Time) error {
	for _, c := range ca.chain {
		if err := checkExpiry(c, now); err != nil {
			return err
		}
		if c.NotAfter.Before(template.NotAfter) {
			template.NotAfter = c.NotAfter
		}
		if c.NotBefore.After(template.NotBefore) {
			template.NotBefore = c.NotBefore
		}
	}
	return nil
}

// encodeWithChain PEM-encodes the given DER certificate and appends the intermediate CAs, so that
// peers only need the root. It returns an error if the certificate violates the CA's constraints.
func (ca *CA) encodeWithChain(der []byte) ([]byte, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	if _, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: cert.NotBefore, KeyUsages: cert.ExtKeyUsage}); err != nil {
		return nil, fmt.Errorf("peers would refuse this certificate of the CA %q: %w", ca.cert.Subject.CommonName, err)
	}
	text := encodePEM(pemTypeCert, der)
	for _, c := range ca.chain {
		if !isRoot(c) {
			text = append(text, encodePEM(pemTypeCert, c.Raw)...)
		}
	}
	return text, nil
}
