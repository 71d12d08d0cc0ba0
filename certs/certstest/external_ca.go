package certstest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// ExternalCA simulates an external CA, such as a corporate or service mesh CA. It signs any
// certificate template.
type ExternalCA struct {
	t    testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	// root is the PEM-encoded root certificate. chain contains cert and its intermediate CAs, also
	// as PEM.
	root, chain []byte
}

// CertTemplate returns a certificate template for servers and clients on loopback. Its validity
// started a year ago and lasts for another validFor. role may be empty.
func CertTemplate(name, role string, validFor time.Duration) *x509.Certificate {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-Year), NotAfter: time.Now().Add(validFor), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	if role != "" {
		c.Subject.Organization = []string{certs.RolePrefix + role}
	}
	return c
}

// Year is a certificate lifetime that is long enough to cause no expiry warning.
const Year = 365 * 24 * time.Hour

// NewExternalCA creates a root CA.
func NewExternalCA(t testing.TB, name string) *ExternalCA {
	t.Helper()
	c := (&ExternalCA{t: t}).Intermediate(name, 10*Year)
	c.root, c.chain = c.chain, nil
	return c
}

// Intermediate creates an intermediate CA signed by c.
func (c *ExternalCA) Intermediate(name string, validFor time.Duration) *ExternalCA {
	c.t.Helper()
	template := CertTemplate(name, "", validFor)
	template.IsCA, template.BasicConstraintsValid = true, true
	return c.sign(template)
}

// Sign writes a certificate with its intermediates, its key and the root CA to a new folder.
func (c *ExternalCA) Sign(template *x509.Certificate) certs.Files {
	c.t.Helper()
	signed, dir := c.sign(template), c.t.TempDir()
	key, err := x509.MarshalPKCS8PrivateKey(signed.key)
	if err != nil {
		c.t.Fatal(err)
	}
	files := certs.Files{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), TrustedCA: filepath.Join(dir, "ca.crt")}
	Write(c.t, files.Cert, signed.chain)
	Write(c.t, files.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	Write(c.t, files.TrustedCA, c.root)
	return files
}

// PEM returns the certificate chain of c, including the root.
func (c *ExternalCA) PEM() []byte { return slices.Concat(c.chain, c.root) }

func (c *ExternalCA) sign(template *x509.Certificate) *ExternalCA {
	c.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		c.t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, cmp.Or(c.cert, template), key.Public(), cmp.Or(c.key, key))
	if err != nil {
		c.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		c.t.Fatal(err)
	}
	return &ExternalCA{t: c.t, cert: cert, key: key, root: c.root, chain: append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), c.chain...)}
}

// ReplaceKeyPair overwrites the certificate and the key in files with those in next.
func ReplaceKeyPair(t testing.TB, files, next certs.Files) {
	t.Helper()
	Copy(t, files.Cert, next.Cert)
	Copy(t, files.Key, next.Key)
}
