package certcmd

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// orPanic returns the result of a step that prepares a test.
func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func pemText(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func withBOMAndCRLF(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") }

// foreignCA is a CA of another tool. Like a CA of "openssl req -x509", it has no key usage.
type foreignCA struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// newForeignCA returns a root CA if parent is nil. The changes apply before it is signed.
func newForeignCA(name string, valid time.Duration, parent *foreignCA, changes ...func(*foreignCA)) *foreignCA {
	ca := &foreignCA{&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-9 * day), NotAfter: time.Now().Add(valid),
		// This is CA:TRUE. With IsCA, package x509 would add a subject key identifier.
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Value: orPanic(asn1.Marshal([]bool{true}))}},
	}, orPanic(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	for _, change := range changes {
		change(ca)
	}
	if parent == nil {
		parent = ca
	}
	ca.cert = orPanic(x509.ParseCertificate(orPanic(x509.CreateCertificate(rand.Reader, ca.cert, parent.cert, ca.key.Public(), parent.key))))
	return ca
}

func (ca *foreignCA) crt() string { return pemText("CERTIFICATE", ca.cert.Raw) }

func (ca *foreignCA) pkcs8() string {
	return pemText("PRIVATE KEY", orPanic(x509.MarshalPKCS8PrivateKey(ca.key)))
}

// signed returns a certificate or a list with the fields, in the DER format.
func (ca *foreignCA) signed(fields ...any) []byte {
	signature := orPanic(crypto.SignMessage(ca.key, rand.Reader, orPanic(asn1.Marshal(fields)), crypto.SHA256))
	return orPanic(asn1.Marshal([]any{fields, ecdsaWithSHA256, asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}}))
}

var ecdsaWithSHA256 = pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}}

// list returns a revocation list without a number. As with openssl, it has version 1 unless its
// entry has extensions.
func (ca *foreignCA) list(serial int64, extensions ...pkix.Extension) []byte {
	now := time.Now().UTC()
	fields := []any{1, ecdsaWithSHA256, asn1.RawValue{FullBytes: ca.cert.RawSubject}, now, now.Add(day),
		[]pkix.RevokedCertificate{{SerialNumber: big.NewInt(serial), RevocationTime: now, Extensions: extensions}}}
	if extensions == nil {
		fields = fields[1:]
	}
	return ca.signed(fields...)
}

// certDir is the folder of "metactl cert".
type certDir struct {
	t    *testing.T
	path string
}

func newCertDir(t *testing.T, crt, key string) certDir {
	d := certDir{t, t.TempDir()}
	d.write("ca.crt", crt)
	d.write("ca.key", key)
	return d
}

func (d certDir) read(file string) []byte { return orPanic(os.ReadFile(filepath.Join(d.path, file))) }

func (d certDir) write(file, text string) {
	if err := os.WriteFile(filepath.Join(d.path, file), []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

func (d certDir) run(command string, wantCode int, want string) {
	d.t.Helper()
	out, says, code := metactl.Run(d.t, append(strings.Fields("cert "+command), "--dir", d.path)...)
	if code != wantCode || !strings.Contains(out+says, want) {
		d.t.Fatalf("%s: exit code %d and %q, want %d and %q", command, code, out+says, wantCode, want)
	}
}

// verified returns a certificate that a peer accepts if it only trusts root.
func (d certDir) verified(name string, root *foreignCA) *x509.Certificate {
	d.t.Helper()
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	options.Roots.AddCert(root.cert)
	options.Intermediates.AppendCertsFromPEM(d.read(name + ".crt"))
	leaf := orPanic(tls.X509KeyPair(d.read(name+".crt"), d.read(name+".key"))).Leaf
	if _, err := leaf.Verify(options); err != nil {
		d.t.Error(err)
	}
	return leaf
}

// wantRevoked reads the list as a member does.
func (d certDir) wantRevoked(want bool, all ...*x509.Certificate) {
	d.t.Helper()
	store, err := certs.Open(certs.Files{CRL: filepath.Join(d.path, crlFileName)}, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, cert := range all {
		if err := store.CheckRevoked([][]*x509.Certificate{{cert}}); (err != nil) != want {
			d.t.Errorf("serial number %s: %v, want revoked %t", cert.SerialNumber, err, want)
		}
	}
}

func TestCertAcceptsForeignCAs(t *testing.T) {
	const valid = 999 * day
	root, other := newForeignCA("root", valid, nil), newForeignCA("root", day, nil)
	middle := newForeignCA("middle", valid, root)
	issuing := newForeignCA("issuing", valid, middle)
	expired := newForeignCA("root", -day, nil, func(ca *foreignCA) { ca.key = root.key })
	rsaKey := orPanic(rsa.GenerateKey(rand.Reader, 2048))
	withRSA := newForeignCA("rsa", valid, nil, func(ca *foreignCA) { ca.key = rsaKey })
	withEd := newForeignCA("ed", valid, nil, func(ca *foreignCA) { ca.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)) })
	sec1 := pemText("EC PRIVATE KEY", orPanic(x509.MarshalECPrivateKey(root.key.(*ecdsa.PrivateKey))))
	subject := asn1.RawValue{FullBytes: root.cert.RawSubject}
	version1 := root.signed(1, ecdsaWithSHA256, subject, []time.Time{root.cert.NotBefore, root.cert.NotAfter}, subject,
		asn1.RawValue{FullBytes: root.cert.RawSubjectPublicKeyInfo})
	for name, test := range map[string]struct {
		crt, key string
		root     *foreignCA
	}{
		"PKCS1":         {withRSA.crt(), pemText("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)), withRSA},
		"PKCS8":         {withRSA.crt(), withRSA.pkcs8(), withRSA},
		"Ed25519":       {withEd.crt(), withEd.pkcs8(), withEd},
		"SEC1":          {root.crt(), sec1, root},
		"EC parameters": {root.crt(), pemText("EC PARAMETERS", []byte("P-256")) + sec1, root},
		"Windows":       {withBOMAndCRLF(root.crt()), withBOMAndCRLF(sec1), root},
		"one file":      {"Bag Attributes\n" + sec1 + root.crt(), root.crt() + sec1, root},
		"version 1":     {pemText("CERTIFICATE", version1), root.pkcs8(), root},
		"two CAs":       {other.crt() + root.crt(), root.pkcs8(), root},
		"renewed CA":    {expired.crt() + root.crt(), root.pkcs8(), root},
		"intermediate":  {middle.crt(), middle.pkcs8(), root},
		"chain":         {issuing.crt() + middle.crt() + root.crt(), issuing.pkcs8(), root},
		"root first":    {other.crt() + expired.crt() + root.crt() + middle.crt() + issuing.crt(), issuing.pkcs8(), root},
	} {
		t.Run(name, func(t *testing.T) {
			d := newCertDir(t, test.crt, test.key)
			d.run("create-client alice --role admin", 0, "valid for 365 days\n")
			first := d.verified("alice", test.root)
			d.write("alice.crt", withBOMAndCRLF(string(d.read("alice.crt"))))
			d.run("revoke", 0, "wrote")
			d.run("revoke alice", 0, "is revoked")
			d.run("create-client alice --renew", 0, "wrote")
			d.wantRevoked(true, first)
			d.wantRevoked(false, d.verified("alice", test.root))
		})
	}
}

func TestCertNamesFaultsOfCAs(t *testing.T) {
	const create = "create-member m1 --host m1.example"
	ca := newForeignCA("root", day, nil)
	changed := func(change func(*x509.Certificate)) string {
		return newForeignCA("root", day, nil, func(c *foreignCA) { c.key = ca.key; change(c.cert) }).crt()
	}
	expired := changed(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-day) })
	middle := newForeignCA("middle", day, ca)
	legacy := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("x")}))
	for name, test := range map[string]struct{ crt, key, command, want string }{
		"encrypted PKCS8": {ca.crt(), pemText("ENCRYPTED PRIVATE KEY", []byte("x")), create, "is encrypted"},
		"encrypted PKCS1": {ca.crt(), legacy, create, "is encrypted"},
		"another key":     {ca.crt(), middle.pkcs8(), create, "does not belong"},
		"no key":          {ca.crt(), ca.crt(), create, "no private key"},
		"expired":         {expired, ca.pkcs8(), create, `"root" expired`},
		"expired root":    {middle.crt() + expired, middle.pkcs8(), create, `"root" expired`},
		"expired list":    {expired, ca.pkcs8(), "revoke", `"root" expired`},
		"no keyCertSign":  {changed(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCRLSign }), ca.pkcs8(), create, "cannot sign"},
		"no cRLSign":      {changed(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCertSign }), ca.pkcs8(), "revoke", "crlSign"},
		"name constraint": {changed(func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example"} }), ca.pkcs8(), create,
			`"localhost" is not permitted`},
	} {
		t.Run(name, func(t *testing.T) { newCertDir(t, test.crt, test.key).run(test.command, failure.ExitUsage, test.want) })
	}
}

func TestCertPrintsRealValidity(t *testing.T) {
	for name, test := range map[string]struct {
		root, middle time.Duration
		want         string
	}{
		"CA":    {999 * day, 30 * day, "valid for 30 days, until its CA expires at 2000-01-31 00:00:00Z"},
		"root":  {47 * time.Hour, 999 * day, "valid for 1 day, until its CA expires at 2000-01-02 23:00:00Z"},
		"hours": {day, time.Hour, "valid for less than a day, until"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root := newForeignCA("root", test.root, nil)
				middle := newForeignCA("middle", test.middle, root)
				d := newCertDir(t, middle.crt()+root.crt(), middle.pkcs8())
				for _, command := range []string{"create-member m1 --host m1", "create-member m1 --renew", "create-client alice --role admin"} {
					d.run(command, 0, test.want)
				}
				if got := time.Until(d.verified("m1", root).NotAfter); got != min(test.root, test.middle) {
					t.Errorf("the certificate is valid for %s", got)
				}
			})
		})
	}
	synctest.Test(t, func(t *testing.T) {
		ca := newForeignCA("root", 999*day, nil, func(ca *foreignCA) { ca.cert.NotBefore = time.Now().Add(day) })
		newCertDir(t, ca.crt(), ca.pkcs8()).run("create-client alice --role admin", 0, "valid for 364 days from 2000-01-02 00:00:00Z\n")
	})
}

func TestCertAcceptsForeignLists(t *testing.T) {
	root, other := newForeignCA("root", day, nil), newForeignCA("other", day, nil)
	ca := newForeignCA("middle", day, root)
	crl := func(der []byte) string { return pemText("X509 CRL", der) }
	of := func(ca *foreignCA, serial int64) *x509.Certificate {
		return &x509.Certificate{RawIssuer: ca.cert.RawSubject, SerialNumber: big.NewInt(serial)}
	}
	one, three := []*x509.Certificate{of(ca, 7)}, []*x509.Certificate{of(ca, 7), of(ca, 8), of(other, 9)}
	for name, test := range map[string]struct {
		text    string
		revoked []*x509.Certificate
	}{
		"version 1":     {crl(ca.list(7)), one},
		"DER":           {string(ca.list(7)) + "\n", one},
		"text first":    {"Certificate Revocation List (CRL):\n" + ca.crt() + crl(ca.list(7)), one},
		"several":       {crl(other.list(9)) + crl(ca.list(7)) + crl(ca.list(8)), three},
		"several DER":   {string(slices.Concat(ca.list(7), ca.list(8), other.list(9))), three},
		"Windows":       {withBOMAndCRLF(crl(ca.list(7))) + withBOMAndCRLF(crl(ca.list(8))+crl(other.list(9))), three},
		"only the root": {crl(root.list(9)), []*x509.Certificate{of(root, 9)}},
	} {
		t.Run(name, func(t *testing.T) {
			d := newCertDir(t, ca.crt()+root.crt(), ca.pkcs8())
			d.write(crlFileName, test.text)
			d.wantRevoked(true, test.revoked...)
			d.run("create-client alice --role admin", 0, "wrote")
			d.run("revoke alice", 0, "is revoked")
			d.wantRevoked(true, append(test.revoked, d.verified("alice", root))...)
			d.wantRevoked(false, of(ca, 9))
		})
	}
	t.Run("truncated", func(t *testing.T) {
		d := newCertDir(t, ca.crt(), ca.pkcs8())
		for _, text := range []string{crl(ca.list(7)) + crl(ca.list(8))[:99], string(ca.list(7)) + string(ca.list(8)[:99]), "\x30\x02\x30\x00",
			"\x30\x00", ""} {
			d.write(crlFileName, text)
			d.run("revoke", failure.ExitUsage, "can't be read")
		}
	})
	t.Run("reason and invalidity date", func(t *testing.T) {
		since := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 24}, Value: orPanic(asn1.MarshalWithParams(time.Now().UTC(), "generalized"))}
		reason := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 21}, Value: orPanic(asn1.Marshal(asn1.Enumerated(1)))}
		earlier := ca.list(7, since, reason)
		d := newCertDir(t, ca.crt(), ca.pkcs8())
		d.write(crlFileName, crl(earlier)+crl(earlier))
		d.run("revoke", 0, "wrote")
		d.run("revoke", 0, "wrote")
		block, _ := pem.Decode(d.read(crlFileName))
		list, want := orPanic(x509.ParseRevocationList(block.Bytes)), orPanic(x509.ParseRevocationList(earlier)).RevokedCertificateEntries[0]
		if got := list.RevokedCertificateEntries; fmt.Sprint(list.Number) != "2" || len(got) != 1 || !bytes.Equal(got[0].Raw, want.Raw) {
			t.Errorf("list %s has %v, want list 2 with %v", list.Number, got, want)
		}
	})
}
