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

// Revoke returns a certificate revocation list with the certificates of the earlier lists and one
// more, in the PEM format. earlier is nil, or a file for certs.ParseRevocationLists. Its lists of
// other CAs follow the new list unchanged. If cert is nil, nothing is added. CAs and members can't
// be revoked.
func (ca *CA) Revoke(earlier, cert []byte) ([]byte, error) {
	now := time.Now()
	if err := checkExpiry(ca.cert, now); err != nil {
		return nil, err
	}
	// The list should not expire: a revoked certificate stays revoked, so an expiry would only
	// cause alerts.
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now.Add(-clockSkew), NextUpdate: ca.cert.NotAfter}
	own, foreign, err := ca.splitLists(earlier)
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
		serial, err := ca.serialOf(cert)
		if err != nil {
			return nil, err
		}
		entries = append(entries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now})
	}
	list.RevokedCertificateEntries = merge(entries)
	der, err := x509.CreateRevocationList(rand.Reader, list, ca.listIssuer(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("the CA %q can't sign the list: %w", ca.cert.Subject.CommonName, err)
	}
	return append(encode(crlType, der), foreign...), nil
}

// splitLists returns the lists of this CA, and the other lists in the PEM format. If no CA of the
// bundle has signed any list, the file is probably from another cluster, which is an error.
func (ca *CA) splitLists(text []byte) (own []*x509.RevocationList, foreign []byte, err error) {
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
			foreign = append(foreign, encode(crlType, list.Raw)...)
		}
	}
	if !known {
		return nil, nil, errors.New("the earlier certificate revocation list is not from this CA")
	}
	return own, foreign, nil
}

// merge returns the first entry for each serial number, ready to be signed with its extensions.
func merge(entries []x509.RevocationListEntry) (merged []x509.RevocationListEntry) {
	// Package x509 writes this extension itself, from ReasonCode.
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

// listIssuer returns the certificate of the CA with the extensions that x509.CreateRevocationList
// requires. A certificate without a key usage may sign anything.
func (ca *CA) listIssuer() *x509.Certificate {
	issuer := *ca.cert
	issuer.KeyUsage = cmp.Or(issuer.KeyUsage, x509.KeyUsageCRLSign)
	if len(issuer.SubjectKeyId) == 0 {
		id := sha256.Sum256(issuer.RawSubjectPublicKeyInfo)
		issuer.SubjectKeyId = id[:]
	}
	return &issuer
}

// serialOf returns the serial number of a client's certificate that this CA has signed.
func (ca *CA) serialOf(text []byte) (*big.Int, error) {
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
	if isMember(cert) {
		return nil, fmt.Errorf("%q is a member, and members read no list when they connect to each other. Change the CA instead", cert.Subject.CommonName)
	}
	return cert.SerialNumber, nil
}

// isMember reports whether members accept the owner of a certificate as one of them.
func isMember(cert *x509.Certificate) bool {
	return certs.ForServers(cert) && certs.CheckRole(cert, RoleMember) == nil
}
