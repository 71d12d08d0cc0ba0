package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
)

// PEMBlocks returns the PEM blocks whose type ends with kind, such as "PRIVATE KEY". It skips other
// text, and the byte order marks of files that were saved on Windows.
func PEMBlocks(text []byte, kind string) (blocks []*pem.Block) {
	for block, rest := pem.Decode(withoutBOM(text)); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			blocks = append(blocks, block)
		}
	}
	return blocks
}

func withoutBOM(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\ufeff"), nil) }

// ParseCertificates returns the certificates in PEM text. It returns an error if the first
// certificate is missing or invalid. Like x509.CertPool, it skips other invalid certificates.
func ParseCertificates(text []byte) (all []*x509.Certificate, err error) {
	for i, block := range PEMBlocks(text, "CERTIFICATE") {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		} else if i == 0 {
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, errors.New("found no certificate in the PEM format")
	}
	return all, nil
}

// derSequenceTag is the first byte of a revocation list in the DER format.
const derSequenceTag = 0x30

// ParseRevocationLists returns the certificate revocation lists in a PEM or DER file, of version 1
// or 2. It returns an error if there is no list, or if a list is damaged. It checks no signature.
func ParseRevocationLists(text []byte) (lists []*x509.RevocationList, err error) {
	blocks := PEMBlocks(text, "X509 CRL")
	// Check the block count, because package pem silently skips a damaged block. The certificates
	// revoked in that block would be accepted again.
	if len(blocks) < bytes.Count(text, []byte("-----BEGIN X509 CRL")) {
		return nil, errors.New("a PEM block is damaged or incomplete")
	}
	for _, block := range blocks {
		list, err := parseRevocationList(block.Bytes)
		if err != nil {
			return nil, err
		}
		lists = append(lists, list)
	}
	for len(blocks) == 0 && len(text) > 0 && text[0] == derSequenceTag {
		list, err := parseRevocationList(text)
		if err != nil {
			return nil, err
		}
		lists, text = append(lists, list), bytes.TrimLeft(text[len(list.Raw):], " \r\n")
	}
	if len(lists) == 0 {
		return nil, errors.New("found no list in the PEM or the DER format")
	}
	return lists, nil
}

// parseRevocationList parses the CRL at the start of der. Package x509 rejects v1 CRLs, which
// openssl writes if there are no extensions. Such a CRL is parsed from a copy with a version field
// inserted. The result keeps the original raw bytes, so the signature stays valid.
func parseRevocationList(der []byte) (*x509.RevocationList, error) {
	var signed struct{ Content, Algorithm, Signature asn1.RawValue }
	rest, err := asn1.Unmarshal(der, &signed)
	content := signed.Content
	if err != nil || bytes.HasPrefix(content.Bytes, []byte{asn1.TagInteger}) {
		return x509.ParseRevocationList(der)
	}
	version2 := []byte{asn1.TagInteger, 1, 1}
	signed.Content.FullBytes, signed.Content.Bytes = nil, slices.Concat(version2, content.Bytes)
	converted, err := asn1.Marshal(signed)
	if err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(converted)
	if err != nil {
		return nil, err
	}
	list.Raw, list.RawTBSRevocationList = der[:len(der)-len(rest)], content.FullBytes
	return list, nil
}
