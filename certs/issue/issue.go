package issue

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/certs"
)

// Pair is a certificate and its private key, in the PEM format.
type Pair struct{ Cert, Key []byte }

// CA signs certificates.
type CA struct {
	Pair
	cert *x509.Certificate
	key  crypto.Signer
	// bundle contains all certificates parsed from Pair.Cert. chain contains cert followed by its
	// issuers.
	bundle, chain []*x509.Certificate
	// previousCert is the certificate being renewed, or nil. ForRenewalOf sets it.
	previousCert *x509.Certificate
}

// ForRenewalOf returns a copy of ca whose certificates keep the common name and URIs of the
// previous certificate, which may be nil. The names are preserved because allowlists may reference
// them.
func (ca *CA) ForRenewalOf(previous *x509.Certificate) *CA {
	renewing := *ca
	renewing.previousCert = previous
	return &renewing
}

// Roles returns the roles that are valid in a client certificate.
func Roles() []string { return []string{"admin", "operator", "frontend", "datanode", "reader"} }

// ServingRoles returns the client roles that may also get a server certificate. See
// CA.IssueServerCert.
func ServingRoles() []string { return []string{"frontend", "datanode"} }

// RoleMember is the role in the certificates of members.
const RoleMember = certs.RoleMember

// clockSkew is how far NotBefore is backdated, to tolerate clock differences between machines.
const clockSkew = 5 * time.Minute

// NewCA creates a self-signed CA that is valid for the given duration.
func NewCA(name string, validFor time.Duration) (*CA, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	pair, err := createCertificate(template, validFor, nil)
	if err != nil {
		return nil, err
	}
	return ParseCA(pair)
}

// Member issues a member certificate for hosts, which are DNS names or IP addresses. It is also
// valid for client authentication, because members connect to each other.
func (ca *CA) Member(id string, hosts []string, validFor time.Duration) (Pair, error) {
	if id == "" {
		return Pair{}, errors.New("the member has no id")
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: id, Organization: []string{certs.RolePrefix + RoleMember}},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if len(hosts) == 0 {
		return Pair{}, errors.New("the member has no host")
	}
	if err := addHosts(template, hosts); err != nil {
		return Pair{}, err
	}
	return createCertificate(template, validFor, ca)
}

// addHosts adds hosts to the DNS and IP subject alternative names of template.
func addHosts(template *x509.Certificate, hosts []string) error {
	for _, host := range hosts {
		ip := net.ParseIP(host)
		switch {
		case ip != nil && ip.IsUnspecified():
			return fmt.Errorf("%s is not the address of a machine", host)
		case ip != nil:
			template.IPAddresses = append(template.IPAddresses, ip)
		case host == "" || strings.ContainsAny(host, ":/ "):
			return fmt.Errorf("%q is neither a host name nor an IP address", host)
		default:
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return nil
}

// Client issues a client certificate. role must be one of Roles. node is a datanode id, or 0.
func (ca *CA) Client(name, role string, node uint64, validFor time.Duration) (Pair, error) {
	return ca.IssueServerCert(name, role, node, nil, validFor)
}

// IssueServerCert issues a certificate for both client and server authentication. role must be one
// of ServingRoles, and hosts are the server's DNS names or IP addresses. Without hosts, it is the
// same as Client.
func (ca *CA) IssueServerCert(name, role string, node uint64, hosts []string, validFor time.Duration) (Pair, error) {
	subject := pkix.Name{CommonName: name, Organization: []string{certs.RolePrefix + role}}
	switch {
	case name == "":
		return Pair{}, errors.New("the client has no name")
	case !slices.Contains(Roles(), role):
		return Pair{}, fmt.Errorf("%q is no role; it can be %s", role, strings.Join(Roles(), ", "))
	case node != 0 && role != "datanode":
		return Pair{}, fmt.Errorf("a client with the role %s has no node id; only datanodes have one", role)
	case node != 0:
		subject.OrganizationalUnit = []string{fmt.Sprint(certs.NodePrefix, node)}
	}
	template := &x509.Certificate{
		Subject: subject, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if len(hosts) == 0 {
		return createCertificate(template, validFor, ca)
	}
	if !slices.Contains(ServingRoles(), role) {
		return Pair{}, fmt.Errorf("a client with the role %s serves nobody, so it has no host; the role can be %s", role, strings.Join(ServingRoles(), " or "))
	}
	template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	if err := addHosts(template, hosts); err != nil {
		return Pair{}, err
	}
	return createCertificate(template, validFor, ca)
}

// createCertificate generates a key and issues a certificate from template. If ca is nil, the
// certificate is self-signed.
func createCertificate(template *x509.Certificate, validFor time.Duration, ca *CA) (Pair, error) {
	if validFor <= 0 {
		return Pair{}, fmt.Errorf("a certificate can't be valid for %s", validFor)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	now := time.Now()
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), now.Add(validFor)
	parent, signer := template, crypto.Signer(key)
	if ca != nil {
		parent, signer = ca.cert, ca.key
		if old := ca.previousCert; old != nil {
			template.Subject.CommonName, template.URIs = cmp.Or(old.Subject.CommonName, template.Subject.CommonName), old.URIs
		}
		if err := ca.clampValidity(template, now); err != nil {
			return Pair{}, err
		}
	}
	// The template needs no serial number, because CreateCertificate generates a random one.
	cert, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return Pair{}, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	pair := Pair{Cert: encodePEM(pemTypeCert, cert), Key: encodePEM("PRIVATE KEY", encoded)}
	if ca != nil {
		if pair.Cert, err = ca.encodeWithChain(cert); err != nil {
			return Pair{}, err
		}
	}
	return pair, nil
}

// pemTypeCert and pemTypeCRL are the PEM types of a certificate and of a certificate revocation
// list.
const pemTypeCert, pemTypeCRL = "CERTIFICATE", "X509 CRL"

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
