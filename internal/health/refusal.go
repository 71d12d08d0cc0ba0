package health

import "cmp"

// Refusal is why an endpoint that answers gives the caller no status.
type Refusal int

const (
	// NeedsCertificate means that the member accepts no connection without another certificate of
	// the caller.
	NeedsCertificate Refusal = iota
	// NeedsToken means that the member doesn't know the caller, or that the caller lacks a role.
	NeedsToken
	// NeedsCA means that the member uses TLS, and the caller doesn't have its CA.
	NeedsCA
	// NeedsPlaintext means that the caller uses TLS, and the member doesn't.
	NeedsPlaintext
	// CallerExpired means that the certificate of the caller has expired.
	CallerExpired
	// MemberExpired means that the certificate of the member has expired.
	MemberExpired
	// OtherHosts means that the certificate of the member lacks the host of the endpoint.
	OtherHosts
	// MemberLacksAuth means that the member runs without --auth, which the cluster requires.
	MemberLacksAuth
	// NotAMember means that another program answers at the endpoint.
	NotAMember
)

// CallerRefused is about an endpoint that answers, but not to this caller. id is the member at the
// endpoint, or empty if it is unknown. failure says why, and what the caller lacks.
func CallerRefused(id, failure string, why Refusal) Problem {
	renew := "metactl cert create-member " + cmp.Or(id, "ID") + " --renew"
	help := ""
	switch why {
	case NeedsCertificate:
		help = "Ask with a certificate that it accepts: metactl status --cacert FILE --cert FILE --key FILE"
	case NeedsToken:
		help = "Ask with a token that it accepts: metactl status --token-file FILE"
	case NeedsCA:
		help = "Ask with the CA of its certificate: metactl status --cacert FILE"
	case NeedsPlaintext:
		help = "Ask in plaintext: metactl status --cacert= --cert= --key="
	case CallerExpired:
		help = "To renew it: metactl cert create-client NAME --renew"
	case MemberExpired:
		help = "To renew it: " + renew + ". Then copy the files to the member"
	case OtherHosts:
		help = "Name all hosts of the member: " + renew + " --host HOSTS. Then copy the files to the member"
	case MemberLacksAuth:
		help = "Add --auth to its settings, and restart it on its machine: " + restartMember
	case NotAMember:
		help = "Name the gRPC address of a member: " + askAt("HOST:PORT")
	}
	return Problem{failure, help}
}
