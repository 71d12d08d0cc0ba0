package main

import (
	"crypto/x509"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/issue"
)

func newTLSWorld(t *testing.T) *world {
	w := newWorld(t)
	w.cfg.caSecret, w.cfg.clientSecret, w.cfg.issueSecrets = "ca", "operator", []string{"member", "operator"}
	for name, hosts := range map[string]string{"ca": "", "member": "*.x-members.ns.svc,127.0.0.1", "operator": ""} {
		w.secrets[name] = &corev1.Secret{ObjectMeta: w.newMeta(name, ""), Data: map[string][]byte{}}
		w.secrets[name].Annotations = map[string]string{roleKey: name, hostsKey: hosts}
	}
	return w
}

// memberCert runs a round, and returns the members' certificate, which must be valid for host.
func (w *world) memberCert(host string) *x509.Certificate {
	w.t.Helper()
	w.round()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(w.secrets["operator"].Data[caCertKey])
	chain, err := certs.ParseCertificates(pairOf(w.secrets["member"]).Cert)
	if err == nil {
		_, err = chain[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
	}
	if err != nil {
		w.t.Fatalf("%v; status %q", err, w.status.Data)
	}
	return chain[0]
}

func TestSecretsAreIssuedAndRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		w.writesLeft = 2
		w.round()
		w.writesLeft = -1
		first := w.memberCert("x-4.x-members.ns.svc")
		time.Sleep(certLifetime / 2)
		if !w.memberCert("127.0.0.1").Equal(first) {
			t.Error("renewed too early")
		}
		time.Sleep(certLifetime / 4)
		if !w.memberCert("127.0.0.1").NotAfter.After(first.NotAfter) {
			t.Error("not renewed")
		}
		w.secrets["member"].Annotations[hostsKey] += ",meta.example"
		w.memberCert("meta.example")
	})
}

func TestLostCAIsNotReplaced(t *testing.T) {
	w := newTLSWorld(t)
	w.settle()
	w.pods["x-0"].Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "member"}}}}
	for _, name := range []string{"ca", "member", "operator"} {
		clear(w.secrets[name].Data)
		if w.round() || len(w.secrets["ca"].Data) > 0 {
			t.Fatalf("the loss of %s went unnoticed", name)
		}
		w.wantStatus(membersKey, "the CA is lost")
	}
	clear(w.pods)
	w.memberCert("127.0.0.1")
}

func TestNewCAMustBeTrustedFirst(t *testing.T) {
	w := newTLSWorld(t)
	w.settle()
	old := pairOf(w.secrets["ca"])
	next, err := issue.NewCA("next", caLifetime)
	if err != nil {
		t.Fatal(err)
	}
	both := slices.Concat(old.Cert, next.Cert)
	for i, stage := range []struct {
		cert, key      []byte
		issuer, status string
	}{
		{next.Cert, next.Key, "ca", "don't trust the CA"},
		{both, old.Key, "ca", statusReady},
		{both, next.Key, "next", statusReady},
		{next.Cert, next.Key, "next", statusReady},
	} {
		w.secrets["ca"].Data = map[string][]byte{corev1.TLSCertKey: stage.cert, corev1.TLSPrivateKeyKey: stage.key}
		if got := w.memberCert("127.0.0.1").Issuer.CommonName; got != stage.issuer {
			t.Errorf("stage %d: issued by %s", i, got)
		}
		w.wantStatus(membersKey, stage.status)
	}
}
