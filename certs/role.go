package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

const (
	// RolePrefix precedes the role in the Organization field of a certificate subject, as in
	// "metasrv:datanode".
	RolePrefix = "metasrv:"
	// NodePrefix precedes the datanode id in the OrganizationalUnit field of a certificate subject,
	// as in "node:7".
	NodePrefix = "node:"
	// RoleMember is the role of metasrv members.
	RoleMember = "member"
)

// RoleOf returns the role in cert, such as "datanode", or "" if there is none. Multiple roles are
// joined with commas, so the result matches no valid role.
func RoleOf(cert *x509.Certificate) string { return strings.Join(RolesOf(cert), ", ") }

// RolesOf returns all roles in the subject of cert. A valid certificate contains at most one.
func RolesOf(cert *x509.Certificate) []string {
	return valuesAfterPrefix(RolePrefix, cert.Subject.Organization)
}

// NodesOf returns all node ids in the subject of cert, unparsed. A valid certificate contains at
// most one.
func NodesOf(cert *x509.Certificate) []string {
	return valuesAfterPrefix(NodePrefix, cert.Subject.OrganizationalUnit)
}

// valuesAfterPrefix selects the values that start with prefix and returns them with the prefix
// removed.
func valuesAfterPrefix(prefix string, values []string) []string {
	var found []string
	for _, v := range values {
		if rest, is := strings.CutPrefix(v, prefix); is {
			found = append(found, rest)
		}
	}
	return found
}

// AllowsServerAuth reports whether the extended key usage of cert permits server authentication.
func AllowsServerAuth(cert *x509.Certificate) bool { return hasUsage(cert, x509.ExtKeyUsageServerAuth) }

func hasUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	unrestricted := len(cert.ExtKeyUsage) == 0 && len(cert.UnknownExtKeyUsage) == 0
	return unrestricted || slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// CheckRole returns an error unless cert contains the given role. A certificate without a role is
// accepted as RoleMember, because external CAs may issue member certificates without a role.
func CheckRole(cert *x509.Certificate, role string) error {
	switch got := RoleOf(cert); {
	case got == role, got == "" && role == RoleMember:
		return nil
	case got == "":
		return fmt.Errorf("the certificate of %q names no role; it needs the organization %s%s", cert.Subject.CommonName, RolePrefix, role)
	default:
		return fmt.Errorf("the certificate of %q names the role %s; it needs the role %s", cert.Subject.CommonName, got, role)
	}
}

// serverRoleVerifier returns a VerifyConnection callback that requires the given role in the
// server's certificate.
func serverRoleVerifier(role string) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error { return CheckRole(s.PeerCertificates[0], role) }
}
