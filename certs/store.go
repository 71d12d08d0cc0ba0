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

// Files holds the paths of the PEM files for TLS. The zero value disables TLS.
type Files struct {
	// Cert and Key are the paths of the local certificate chain and its private key. Servers need
	// both. Clients need both if the server requires client certificates.
	Cert, Key string
	// TrustedCA is the path of the CA bundle used to verify peers. If it is empty, clients trust
	// the system CAs.
	TrustedCA string
	// CRL is the optional path of the certificate revocation lists, in PEM or DER format. Peers
	// with a revoked certificate can't connect.
	CRL string
}

// IsZero reports whether all paths are empty.
func (f Files) IsZero() bool { return f == Files{} }

// Store holds the certificates loaded from Files and reloads them when the files change. It is safe
// for concurrent use.
type Store struct {
	files Files
	// validateCert validates the local certificate. It may be nil.
	validateCert func(*x509.Certificate) error
	log          *slog.Logger

	// cached lets CheckRevoked avoid a stat of the files on every call.
	cached     atomic.Pointer[cachedTLSMaterial]
	conns      openConns
	rejections rejectionTracker

	mu sync.Mutex
	// material is the parsed TLS material, and fileInfos holds the Stat results from the last load.
	// If a changed file is invalid, its previous content is kept.
	material  *tlsMaterial
	fileInfos []os.FileInfo
	// lastError is the last logged load error. While it is set, even unchanged files are reloaded
	// after retryAt, because their permissions may have been fixed.
	lastError string
	retryAt   time.Time
	// warnedAt is when the local certificate was last logged as expired or not yet valid. It is
	// zero while the certificate is valid.
	warnedAt time.Time
}

// tlsMaterial holds the key pair, CAs and revocations parsed from Files.
type tlsMaterial struct {
	// cert is nil if Files.Cert is empty, and cas is nil if Files.TrustedCA is empty.
	cert *tls.Certificate
	cas  *x509.CertPool
	// chain is the parsed local certificate chain. caList contains the trusted CAs, as a slice.
	chain, caList []*x509.Certificate
	// revoked is nil if Files.CRL is empty.
	revoked revokedCertSet
	// certValidity and caValidity are the validity periods of the local certificate and of the CAs.
	certValidity, caValidity Validity
}

// Open loads files into a new Store. If a file later becomes invalid, the store logs a warning and
// keeps the previous content. log may be nil.
func Open(files Files, log *slog.Logger) (*Store, error) { return OpenChecked(files, nil, log) }

// OpenChecked is like Open, but also validates the local certificate with check on every load. An
// error from check fails that load.
func OpenChecked(files Files, check func(*x509.Certificate) error, log *slog.Logger) (*Store, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Store{files: files, validateCert: check, log: log}
	versions, err := files.stat()
	if err != nil {
		return nil, err
	}
	if s.material, err = files.read(tlsMaterial{}, check); err != nil {
		return nil, err
	}
	s.fileInfos = versions
	s.warnIfInvalid(time.Now())
	return s, nil
}

// Reload loads files and returns a function that installs the result in the store. A file may move
// to a new path, but files can't be added or removed. On an error, the store is unchanged.
func (s *Store) Reload(files Files) (apply func(), err error) {
	s.mu.Lock()
	files = s.files.withPathsFrom(files)
	s.mu.Unlock()
	next, err := OpenChecked(files, s.validateCert, s.log)
	if err != nil {
		return nil, err
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !filesUnchanged(next.fileInfos, s.fileInfos) {
			s.log.Info("read the changed certificate files", "cert", files.Cert, "trusted_ca", files.TrustedCA)
		}
		s.files, s.material, s.fileInfos, s.lastError = files, next.material, next.fileInfos, ""
	}, nil
}

// withPathsFrom returns f with each path replaced by the path in next, if both are set.
func (f Files) withPathsFrom(next Files) Files {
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

// currentMaterial returns the parsed files, reloading them first if they have changed.
func (s *Store) currentMaterial() *tlsMaterial {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.warnIfInvalid(time.Now()) }()
	// Stat before reading, so that the next call detects a change made during the read.
	versions, _ := s.files.stat() // ignore the error, because read reports it below
	if filesUnchanged(versions, s.fileInfos) && (s.lastError == "" || time.Now().Before(s.retryAt)) {
		return s.material
	}
	// Use the result even after a partial failure, so that a mismatched key pair doesn't delay a
	// new revocation list.
	next, err := s.files.read(*s.material, s.validateCert)
	for revoked := range s.material.revoked {
		if _, still := next.revoked[revoked]; !still {
			s.log.Warn("the changed revocation list lacks certificates that were revoked; they are accepted again", "crl", s.files.CRL)
			break
		}
	}
	s.material, s.fileInfos, s.retryAt = next, versions, time.Now().Add(revalidateInterval)
	if err != nil {
		// Only warn, because the error may be transient: a certificate and its key can't be
		// replaced atomically.
		if err.Error() != s.lastError {
			s.lastError = err.Error()
			s.log.Warn("the changed certificate files can't be used yet; the earlier ones stay in use", "error", err)
		}
		return s.material
	}
	s.lastError = ""
	s.log.Info("read the changed certificate files", "cert", s.files.Cert, "trusted_ca", s.files.TrustedCA)
	return next
}

func (f Files) paths() []string {
	var names []string
	for _, name := range []string{f.Cert, f.Key, f.TrustedCA, f.CRL} {
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// stat returns the FileInfo of each configured file (nil if it is missing) and the first error.
func (f Files) stat() (infos []os.FileInfo, first error) {
	for _, name := range f.paths() {
		info, err := os.Stat(name)
		infos, first = append(infos, info), cmp.Or(first, err)
	}
	return infos, first
}

// filesUnchanged reports whether a and b describe the same, unmodified files. It also compares
// inodes, because Kubernetes may replace a file without changing its size or modification time.
func filesUnchanged(a, b []os.FileInfo) bool {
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

// read returns a copy of c updated from the files. The key pair, the CAs and the CRLs load
// independently. A part that fails to load keeps its value from c.
func (f Files) read(c tlsMaterial, check func(*x509.Certificate) error) (*tlsMaterial, error) {
	err := errors.Join(c.readKeyPair(f, check), c.readCAs(f.TrustedCA), c.readCRL(f.CRL))
	c.certValidity, c.caValidity = chainValidity(c.chain), c.validityOfCAs()
	return &c, err
}

func (c *tlsMaterial) readKeyPair(f Files, check func(*x509.Certificate) error) error {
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
func (c *tlsMaterial) readCAs(path string) error {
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
	// Reject a truncated file on reload. Otherwise all connections that depend on the missing CA
	// would be closed.
	if c.cas != nil && len(PEMBlocks(text, "CERTIFICATE")) < bytes.Count(text, []byte("-----BEGIN CERTIFICATE-")) {
		return fmt.Errorf("%s has a PEM block that is damaged or incomplete", path)
	}
	// Keep the old pool if it is equal, because a new pool triggers reverification of all open
	// connections.
	if pool := poolOf(cas); !pool.Equal(c.cas) {
		c.cas, c.caList = pool, cas
	}
	return nil
}

func (c *tlsMaterial) readCRL(path string) error {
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
func (s *Store) Certificate() *x509.Certificate { return leafOf(s.currentMaterial().chain) }

// CAs returns the certificates in Files.TrustedCA. They must not be modified.
func (s *Store) CAs() []*x509.Certificate { return s.currentMaterial().caList }

// RevokedCount returns the number of certificates in Files.CRL.
func (s *Store) RevokedCount() int { return len(s.currentMaterial().revoked) }
