package issue

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// Revoke adds cert to this CA's certificate revocation list (CRL), and returns the new CRL file as
// PEM. oldCRLs is the content of the existing file, or nil. CRLs of other CAs in that file are kept
// unchanged.
//
// If cert is nil, no entry is added. CA and member certificates can't be revoked.
func (ca *CA) Revoke(oldCRLs, cert []byte) ([]byte, error) {
	now := time.Now()
	if err := checkExpiry(ca.cert, now); err != nil {
		return nil, err
	}
	// Make the CRL valid as long as the CA. Revocations are permanent, so an earlier NextUpdate
	// would only cause alerts.
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now.Add(-clockSkew), NextUpdate: ca.cert.NotAfter}
	own, foreign, err := ca.splitCRLsByIssuer(oldCRLs)
	if err != nil {
		return nil, err
	}
	var entries []x509.RevocationListEntry
	for _, last := range own {
		entries = append(entries, last.RevokedCertificateEntries...)
		if last.Number != nil && last.Number.Cmp(list.Number) >= 0 {
			list.Number.Add(last.Number, big.NewInt(1))
		}
	}
	if cert != nil {
		serial, err := ca.revocableSerial(cert)
		if err != nil {
			return nil, err
		}
		entries = append(entries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
	}
	list.RevokedCertificateEntries = dedupeEntries(entries)
	der, err := x509.CreateRevocationList(rand.Reader, list, ca.crlIssuer(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("the CA %q can't sign the list: %w", ca.cert.Subject.CommonName, err)
	}
	return append(encodePEM(pemTypeCRL, der), foreign...), nil
}

// splitCRLsByIssuer returns the CRLs in text that this CA signed, and the remaining CRLs as PEM. It
// fails if none of the CRLs was signed by a CA in ca.bundle, because such a file probably belongs
// to another cluster.
func (ca *CA) splitCRLsByIssuer(text []byte) (own []*x509.RevocationList, foreign []byte, err error) {
	if text == nil {
		return nil, nil, nil
	}
	lists, err := certs.ParseRevocationLists(text)
	if err != nil {
		return nil, nil, fmt.Errorf("the earlier certificate revocation list can't be read: %w", err)
	}
	known := false
	for _, list := range lists {
		signedBy := func(c *x509.Certificate) bool {
			return bytes.Equal(list.RawIssuer, c.RawSubject) && c.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil
		}
		known = known || slices.ContainsFunc(ca.bundle, signedBy)
		if signedBy(ca.cert) {
			own = append(own, list)
		} else {
			foreign = append(foreign, encodePEM(pemTypeCRL, list.Raw)...)
		}
	}
	if !known {
		return nil, nil, errors.New("the earlier certificate revocation list is not from this CA")
	}
	return own, foreign, nil
}

// dedupeEntries deduplicates entries by serial number, keeping the first. It copies their
// extensions to ExtraExtensions, so that they survive re-signing.
func dedupeEntries(entries []x509.RevocationListEntry) (merged []x509.RevocationListEntry) {
	// Omit the reason code extension, because package x509 generates it from ReasonCode.
	isReason := func(e pkix.Extension) bool { return e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 21}) }
	seen := map[string]bool{}
	for _, entry := range entries {
		if serial := entry.SerialNumber.String(); !seen[serial] {
			seen[serial] = true
			entry.ExtraExtensions = slices.DeleteFunc(slices.Clone(entry.Extensions), isReason)
			merged = append(merged, entry)
		}
	}
	return merged
}

// crlIssuer returns a copy of the CA certificate with the key usage and key id that
// x509.CreateRevocationList requires. Filling in a missing key usage grants nothing new, because
// X.509 treats a missing key usage as unrestricted.
func (ca *CA) crlIssuer() *x509.Certificate {
	issuer := *ca.cert
	issuer.KeyUsage = cmp.Or(issuer.KeyUsage, x509.KeyUsageCRLSign)
	if len(issuer.SubjectKeyId) == 0 {
		id := sha256.Sum256(issuer.RawSubjectPublicKeyInfo)
		issuer.SubjectKeyId = id[:]
	}
	return &issuer
}

// revocableSerial returns the serial number of the PEM certificate in text. It returns an error
// unless that is a client certificate signed by this CA.
func (ca *CA) revocableSerial(text []byte) (*big.Int, error) {
	chain, err := certs.ParseCertificates(text)
	if err != nil {
		return nil, err
	}
	cert := chain[0]
	if isCA(cert) {
		return nil, fmt.Errorf("%q is a CA, and members would refuse all certificates that it has signed. Change the CA instead", cert.Subject.CommonName)
	}
	if err := cert.CheckSignatureFrom(ca.cert); err != nil {
		return nil, fmt.Errorf("the certificate is not from this CA: %w", err)
	}
	if isMemberCert(cert) {
		return nil, fmt.Errorf("%q is a member, and members read no list when they connect to each other. Change the CA instead", cert.Subject.CommonName)
	}
	return cert.SerialNumber, nil
}

// isMemberCert reports whether cert would be accepted as the certificate of a cluster member.
func isMemberCert(cert *x509.Certificate) bool {
	return certs.AllowsServerAuth(cert) && certs.CheckRole(cert, RoleMember) == nil
}
