package issue

import "time"

// Serving issues a certificate for both client and server authentication.
//
// Deprecated: Use IssueServerCert.
func (ca *CA) Serving(name, role string, node uint64, hosts []string, validFor time.Duration) (Pair, error) {
	return ca.IssueServerCert(name, role, node, hosts, validFor)
}
