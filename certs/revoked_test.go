package certs_test

import (
	"crypto/tls"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
)

// The owner of a revoked certificate can't connect. The list may change while the server runs, and
// may be in the PEM or the DER format.
func TestRevokedCertificate(t *testing.T) {
	ca := certstest.New(t)
	files, alice, bob := ca.Member("m1"), ca.Client("alice", "admin"), ca.Client("bob", "admin")
	files.CRL = ca.Revoke()
	store := certstest.Open(t, files)
	for name, config := range map[string]func() *tls.Config{"certificate needed": store.Server, "certificate checked": store.ServerWithOptionalClientCert} {
		t.Run(name, func(t *testing.T) {
			addr := serve(t, func(c net.Conn) net.Conn { return certs.Accept(c, config, refuse) })
			wantServed := func(who certs.Files, served bool) {
				t.Helper()
				if _, _, err := echo(t.Context(), certs.Dialer{Store: certstest.Open(t, who)}, addr); served != (err == nil) || err != nil && !certs.IsAlert(err) {
					t.Errorf("%s: %v, want served %t", who.Cert, err, served)
				}
			}
			ca.Revoke()
			wantServed(alice, true)
			wantServed(bob, true)
			ca.Revoke(alice)
			wantServed(alice, false)
			wantServed(bob, true)
			list, err := os.ReadFile(ca.Revoke(bob))
			if err != nil {
				t.Fatal(err)
			}
			block, _ := pem.Decode(list)
			if err := os.WriteFile(files.CRL, block.Bytes, 0o600); err != nil {
				t.Fatal(err)
			}
			wantServed(alice, true)
			wantServed(bob, false)
		})
	}
}

func TestWrongRevocationList(t *testing.T) {
	files := certstest.New(t).Member("m1")
	for _, path := range []string{files.Cert, os.DevNull} {
		files.CRL = path
		if _, err := certs.Open(files, nil); err == nil || !strings.Contains(err.Error(), path+" has no") {
			t.Errorf("opened %s as a list: %v", path, err)
		}
	}
}
