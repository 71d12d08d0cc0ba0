package certs_test

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"testing"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// The raw bytes of a parsed list are a list again, so a list can be copied to another file.
func FuzzParseRevocationLists(f *testing.F) {
	algorithm := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 101, 112}}
	version1, err := asn1.Marshal([]any{[]any{algorithm, pkix.RDNSequence{}, time.Unix(0, 0).UTC()}, algorithm, asn1.BitString{}})
	if err != nil {
		f.Fatal(err)
	}
	for _, text := range [][]byte{version1, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: version1})} {
		if lists, err := certs.ParseRevocationLists(text); err != nil || !bytes.Equal(lists[0].Raw, version1) {
			f.Fatalf("parsed %v: %v", lists, err)
		}
		f.Add(bytes.Repeat(text, 2))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		lists, _ := certs.ParseRevocationLists(text)
		for _, list := range lists {
			again, err := certs.ParseRevocationLists(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list.Raw}))
			if err != nil || !bytes.Equal(again[0].RawTBSRevocationList, list.RawTBSRevocationList) {
				t.Errorf("the copy of %x differs: %v", list.Raw, err)
			}
		}
	})
}
