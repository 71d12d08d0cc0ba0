package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Files names the files for encrypted connections, in the PEM format. The zero value means no
// encryption.
type Files struct {
	// Cert and Key have the local certificate with its chain, and the private key. Servers need
	// both. Clients need both if the servers ask for certificates.
	Cert, Key string
	// TrustedCA has the certificates of the CAs that may have signed the certificate of the other
	// side. If it is empty, clients trust the CAs of the operating system.
	TrustedCA string
	// CRL has certificate revocation lists of these CAs. The owner of a revoked certificate can't
	// connect. CRL may also have the DER format. It may be empty.
	CRL string
}

// IsZero reports whether no file is named.
func (f Files) IsZero() bool { return f == Files{} }

// Store has the content of Files. It is safe for concurrent use.
type Store struct {
	files Files
	// check validates the local certificate. It may be nil.
	check func(*x509.Certificate) error
	log   *slog.Logger

	// cached is the cache of CheckRevoked.
	cached   atomic.Pointer[cachedContent]
	open     openConns
	refusals refusals

	mu sync.Mutex
	// content is the parsed content of the files, and versions their Stat results at that time.
	// Each part of it is kept while its newer files are invalid.
	content  *content
	versions []os.FileInfo
	// lastError is the last error that was logged. While there is one, unchanged files are read
	// again from retryAt on, because their permissions may have been corrected.
	lastError string
	retryAt   time.Time
	// warnedAt is when the log last said that the local certificate is not valid. It is zero while
	// the certificate is valid.
	warnedAt time.Time
}

// content is the parsed content of the files.
type content struct {
	// cert is nil without Files.Cert. cas is nil without Files.TrustedCA.
	cert *tls.Certificate
	cas  *x509.CertPool
	// chain and caList have the certificates in cert and in cas.
	chain, caList []*x509.Certificate
	// revoked is nil without Files.CRL.
	revoked revocations
	// certValid is when cert is valid, and casValid when the CAs are.
	certValid, casValid Validity
}

// Open reads the files. If later versions of the files can't be used, the store logs that and keeps
// the content that it has. log may be nil.
func Open(files Files, log *slog.Logger) (*Store, error) { return OpenChecked(files, nil, log) }

// OpenChecked is Open for a certificate that has a special purpose. If check returns an error for
// the local certificate, the files can't be used.
func OpenChecked(files Files, check func(*x509.Certificate) error, log *slog.Logger) (*Store, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Store{files: files, check: check, log: log}
	versions, err := files.stat()
	if err != nil {
		return nil, err
	}
	if s.content, err = files.read(content{}, check); err != nil {
		return nil, err
	}
	s.versions = versions
	s.warnIfInvalid(time.Now())
	return s, nil
}

// Reload reads the files again. They may have other names, but the store needs the same kinds of
// files as before. If they can't be used, the store keeps what it has. The caller decides when
// apply gives the store the new content.
func (s *Store) Reload(files Files) (apply func(), err error) {
	s.mu.Lock()
	files = s.files.renamed(files)
	s.mu.Unlock()
	next, err := OpenChecked(files, s.check, s.log)
	if err != nil {
		return nil, err
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !sameVersions(next.versions, s.versions) {
			s.log.Info("read the changed certificate files", "cert", files.Cert, "trusted_ca", files.TrustedCA)
		}
		s.files, s.content, s.versions, s.lastError = files, next.content, next.versions, ""
	}, nil
}

// renamed returns f with each path replaced by the path in next, if both are set.
func (f Files) renamed(next Files) Files {
	for _, name := range []struct {
		old *string
		new string
	}{{&f.Cert, next.Cert}, {&f.Key, next.Key}, {&f.TrustedCA, next.TrustedCA}, {&f.CRL, next.CRL}} {
		if *name.old != "" && name.new != "" {
			*name.old = name.new
		}
	}
	return f
}

// current returns the content of the files. It reads them only if they have changed.
func (s *Store) current() *content {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.warnIfInvalid(time.Now()) }()
	// Stat comes before the read, so the next call notices a concurrent change.
	versions, _ := s.files.stat() // read has the same error
	if sameVersions(versions, s.versions) && (s.lastError == "" || time.Now().Before(s.retryAt)) {
		return s.content
	}
	// Apply a new revocation list even if the certificate and the key don't match yet.
	next, err := s.files.read(*s.content, s.check)
	for revoked := range s.content.revoked {
		if _, still := next.revoked[revoked]; !still {
			s.log.Warn("the changed revocation list lacks certificates that were revoked; they are accepted again", "crl", s.files.CRL)
			break
		}
	}
	s.content, s.versions, s.retryAt = next, versions, time.Now().Add(recheckPeriod)
	if err != nil {
		// A certificate and its key can't be replaced at the same time, so they may not match yet.
		if err.Error() != s.lastError {
			s.lastError = err.Error()
			s.log.Warn("the changed certificate files can't be used yet; the earlier ones stay in use", "error", err)
		}
		return s.content
	}
	s.lastError = ""
	s.log.Info("read the changed certificate files", "cert", s.files.Cert, "trusted_ca", s.files.TrustedCA)
	return next
}

func (f Files) names() []string {
	var names []string
	for _, name := range []string{f.Cert, f.Key, f.TrustedCA, f.CRL} {
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// stat returns the versions of the files. The version of a missing file is nil.
func (f Files) stat() (infos []os.FileInfo, first error) {
	for _, name := range f.names() {
		info, err := os.Stat(name)
		infos, first = append(infos, info), cmp.Or(first, err)
	}
	return infos, first
}

// sameVersions reports whether files have not changed. Kubernetes replaces files without changing
// their names, sizes or even times.
func sameVersions(a, b []os.FileInfo) bool {
	for i := range a {
		if a[i] == nil && b[i] == nil {
			continue
		}
		if !os.SameFile(a[i], b[i]) || !a[i].ModTime().Equal(b[i].ModTime()) || a[i].Size() != b[i].Size() {
			return false
		}
	}
	return true
}

// read returns c with the content of the files. The local certificate, the CAs and the revocation
// lists are independent: after an error, only the part at fault stays as it is in c.
func (f Files) read(c content, check func(*x509.Certificate) error) (*content, error) {
	err := errors.Join(c.readKeyPair(f, check), c.readCAs(f.TrustedCA), c.readCRL(f.CRL))
	c.certValid, c.casValid = chainValidity(c.chain), c.validityOfCAs()
	return &c, err
}

func (c *content) readKeyPair(f Files, check func(*x509.Certificate) error) error {
	if (f.Cert == "") != (f.Key == "") {
		return errors.New("a certificate and its key are needed together")
	}
	if f.Cert == "" {
		return nil
	}
	cert, err := loadKeyPair(f.Cert, f.Key)
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", f.Cert, f.Key, err)
	}
	chain, err := x509.ParseCertificates(slices.Concat(cert.Certificate...))
	if err == nil && check != nil {
		err = check(chain[0])
	}
	if err != nil {
		return fmt.Errorf("certificate %s: %w", f.Cert, err)
	}
	c.cert, c.chain = &cert, chain
	return nil
}

// loadKeyPair is like tls.LoadX509KeyPair, but ignores byte order marks.
func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := os.ReadFile(certFile)
	key, keyErr := os.ReadFile(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(withoutBOM(cert), withoutBOM(key))
}

// readCAs reads the trusted CAs. Like x509.CertPool, it skips blocks that aren't certificates.
func (c *content) readCAs(path string) error {
	if path == "" {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var cas []*x509.Certificate
	for _, block := range PEMBlocks(text, "CERTIFICATE") {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			cas = append(cas, ca)
		}
	}
	if len(cas) == 0 {
		return fmt.Errorf("%s has no certificate of a CA in the PEM format", path)
	}
	// A truncated file must not close the connections of the CA that it lacks.
	if c.cas != nil && len(PEMBlocks(text, "CERTIFICATE")) < bytes.Count(text, []byte("-----BEGIN CERTIFICATE-")) {
		return fmt.Errorf("%s has a PEM block that is damaged or incomplete", path)
	}
	// Open connections are verified again whenever there is a new pool.
	if pool := poolOf(cas); !pool.Equal(c.cas) {
		c.cas, c.caList = pool, cas
	}
	return nil
}

func (c *content) readCRL(path string) error {
	if path == "" {
		return nil
	}
	revoked, err := readRevocations(path)
	if err == nil {
		c.revoked = revoked
	}
	return err
}

// Certificate returns the local certificate, or nil if there is none.
func (s *Store) Certificate() *x509.Certificate { return leafOf(s.current().chain) }

// CAs returns the certificates in Files.TrustedCA. They must not be modified.
func (s *Store) CAs() []*x509.Certificate { return s.current().caList }

// Revoked returns the number of certificates in Files.CRL.
func (s *Store) Revoked() int { return len(s.current().revoked) }
