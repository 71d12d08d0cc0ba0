package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/issue"
)

const (
	roleKey   = "metasrv.io/role"
	hostsKey  = "metasrv.io/hosts"
	caCertKey = "ca.crt"

	certLifetime = 365 * 24 * time.Hour
	caLifetime   = 10 * certLifetime
	renewBefore  = certLifetime / 3
)

// issueCertificates fills the Secrets of --issue-secrets, and renews their certificates.
func (c *controller) issueCertificates(ctx context.Context, o *snapshot) error {
	if c.cfg.caSecret == "" {
		return nil
	}
	issued := make([]corev1.Secret, len(c.cfg.issueSecrets))
	for i, name := range c.cfg.issueSecrets {
		if err := c.kube.get(ctx, secrets, name, &issued[i]); err != nil {
			return err
		}
	}
	ca, err := c.loadOrCreateCA(ctx, o, issued)
	if err != nil {
		return fmt.Errorf("the Secret %s: %w", c.cfg.caSecret, err)
	}
	var first error
	for _, secret := range issued {
		if err := c.renew(ctx, ca, &secret); err != nil {
			first = cmp.Or(first, fmt.Errorf("the Secret %s: %w", secret.Name, err))
		}
	}
	return first
}

func (c *controller) loadOrCreateCA(ctx context.Context, o *snapshot, issued []corev1.Secret) (*issue.CA, error) {
	var secret corev1.Secret
	if err := c.kube.get(ctx, secrets, c.cfg.caSecret, &secret); err != nil {
		return nil, err
	}
	if pair := pairOf(&secret); len(pair.Cert)+len(pair.Key) > 0 {
		return issue.ParseCA(pair)
	}
	for _, other := range issued {
		if len(pairOf(&other).Cert) > 0 || o.isMountedByReadyPod(other.Name) {
			return nil, fmt.Errorf("the CA is lost, but its certificate in %s is in use; restore the CA, or empty the Secrets %v and delete all pods",
				other.Name, c.cfg.issueSecrets)
		}
	}
	ca, err := issue.NewCA(c.cfg.caSecret, caLifetime)
	if err != nil {
		return nil, err
	}
	return ca, c.store(ctx, &secret, ca, ca.Pair)
}

// isMountedByReadyPod reports whether a pod has loaded a certificate from a Secret, which may have
// been emptied since.
func (o *snapshot) isMountedByReadyPod(secret string) bool {
	mounts := func(v corev1.Volume) bool { return v.Secret != nil && v.Secret.SecretName == secret }
	for _, s := range o.sets() {
		for _, p := range s.slots {
			if p.isReady() && slices.ContainsFunc(p.pod.Spec.Volumes, mounts) {
				return true
			}
		}
	}
	return false
}

// renew issues a certificate for secret, and stores it unless the current one is as good.
func (c *controller) renew(ctx context.Context, ca *issue.CA, secret *corev1.Secret) error {
	fresh, err := issueFor(ca, secret)
	if err != nil {
		return err
	}
	chain, err := certs.ParseCertificates(fresh.Cert)
	if err != nil {
		return err
	}
	trusted := secret.Data[caCertKey]
	if bytes.Equal(trusted, ca.Cert) && isAsGood(pairOf(secret), chain[0]) {
		return nil
	}
	if roots := x509.NewCertPool(); roots.AppendCertsFromPEM(trusted) {
		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, KeyUsages: chain[0].ExtKeyUsage}); err != nil {
			return fmt.Errorf("its pods don't trust the CA in %s; restore their CA, or empty the Secrets %v and delete all pods",
				c.cfg.caSecret, c.cfg.issueSecrets)
		}
	}
	return c.store(ctx, secret, ca, fresh)
}

func issueFor(ca *issue.CA, secret *corev1.Secret) (issue.Pair, error) {
	role, hosts := secret.Annotations[roleKey], splitList(secret.Annotations[hostsKey])
	if role == issue.RoleMember {
		return ca.Member(secret.Name, hosts, certLifetime)
	}
	return ca.IssueServerCert(secret.Name, role, 0, hosts, certLifetime)
}

func isAsGood(current issue.Pair, fresh *x509.Certificate) bool {
	parsed, err := tls.X509KeyPair(current.Cert, current.Key)
	if err != nil {
		return false
	}
	old := parsed.Leaf
	due := time.Until(old.NotAfter) < renewBefore && fresh.NotAfter.After(old.NotAfter)
	sameHosts := slices.Equal(old.DNSNames, fresh.DNSNames) && slices.EqualFunc(old.IPAddresses, fresh.IPAddresses, net.IP.Equal)
	return !due && sameHosts && certs.RoleOf(old) == certs.RoleOf(fresh) && bytes.Equal(old.AuthorityKeyId, fresh.AuthorityKeyId)
}

func pairOf(secret *corev1.Secret) issue.Pair {
	return issue.Pair{Cert: secret.Data[corev1.TLSCertKey], Key: secret.Data[corev1.TLSPrivateKeyKey]}
}

func (c *controller) store(ctx context.Context, secret *corev1.Secret, ca *issue.CA, pair issue.Pair) error {
	data := map[string]string{caCertKey: string(ca.Cert), corev1.TLSCertKey: string(pair.Cert), corev1.TLSPrivateKeyKey: string(pair.Key)}
	if err := c.kube.patch(ctx, secrets, secret, patch{StringData: data}); err != nil {
		return err
	}
	c.log.Info("issued a certificate", "secret", secret.Name)
	return nil
}
