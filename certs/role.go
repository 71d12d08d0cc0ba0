package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

const (
	// RolePrefix is the prefix of the subject's Organization that names a role, as in
	// "metasrv:datanode".
	RolePrefix = "metasrv:"
	// NodePrefix is the prefix of the subject's OrganizationalUnit that binds a datanode to one
	// node id, as in "node:7".
	NodePrefix = "node:"
	// RoleMember is the role of metasrv members.
	RoleMember = "member"
)

// RoleOf returns the role that a certificate names, such as "datanode". It returns "" if the
// certificate names no role. If it names several, the result is a list that equals no role.
func RoleOf(cert *x509.Certificate) string { return strings.Join(RolesOf(cert), ", ") }

// RolesOf returns all roles that a certificate names. A valid certificate names at most one.
func RolesOf(cert *x509.Certificate) []string {
	return withoutPrefix(RolePrefix, cert.Subject.Organization)
}

// NodesOf returns the ids of all nodes that a certificate names, as text. A valid certificate names
// at most one.
func NodesOf(cert *x509.Certificate) []string {
	return withoutPrefix(NodePrefix, cert.Subject.OrganizationalUnit)
}

// withoutPrefix returns the values that begin with a prefix, without the prefix.
func withoutPrefix(prefix string, values []string) []string {
	var found []string
	for _, v := range values {
		if rest, is := strings.CutPrefix(v, prefix); is {
			found = append(found, rest)
		}
	}
	return found
}

// ForServers reports whether a certificate may be the certificate of a server.
func ForServers(cert *x509.Certificate) bool { return hasUsage(cert, x509.ExtKeyUsageServerAuth) }

func hasUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	unrestricted := len(cert.ExtKeyUsage) == 0 && len(cert.UnknownExtKeyUsage) == 0
	return unrestricted || slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// CheckRole returns an error if the owner of a certificate does not have a role. A member's
// certificate may come from another CA and name no role.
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

// checkServer returns a check that the server of a connection has a role.
func checkServer(role string) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error { return CheckRole(s.PeerCertificates[0], role) }
}
