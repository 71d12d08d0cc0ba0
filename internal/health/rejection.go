package health

import "cmp"

// RejectionReason classifies why a reachable endpoint rejected a status request.
type RejectionReason int

const (
	// NeedsCertificate means that the client certificate is missing or was rejected.
	NeedsCertificate RejectionReason = iota
	// NeedsToken means that the caller is unauthenticated, or lacks the required role.
	NeedsToken
	// NeedsCA means that the member uses TLS, and the caller doesn't have its CA.
	NeedsCA
	// NeedsPlaintext means that the caller uses TLS, and the member doesn't.
	NeedsPlaintext
	// CallerCertExpired means that the certificate of the caller has expired.
	CallerCertExpired
	// MemberCertExpired means that the certificate of the member has expired.
	MemberCertExpired
	// CertHostMismatch means that the member's certificate is not valid for the dialled host.
	CertHostMismatch
	// MemberLacksAuth means that the member runs without --auth, which the cluster requires.
	MemberLacksAuth
	// NotAMember means that another program responds at the endpoint.
	NotAMember
)

// CallerRefused describes a reachable endpoint that rejects this caller. id is the member at the
// endpoint, or "" if unknown. failure is the error message.
func CallerRefused(id, failure string, why RejectionReason) Problem {
	renew := "metactl cert create-member " + cmp.Or(id, "ID") + " --renew"
	fix := ""
	switch why {
	case NeedsCertificate:
		fix = "Ask with a certificate that it accepts: metactl status --cacert FILE --cert FILE --key FILE"
	case NeedsToken:
		fix = "Ask with a token that it accepts: metactl status --token-file FILE"
	case NeedsCA:
		fix = "Ask with the CA of its certificate: metactl status --cacert FILE"
	case NeedsPlaintext:
		fix = "Ask in plaintext: metactl status --cacert= --cert= --key="
	case CallerCertExpired:
		fix = "To renew it: metactl cert create-client NAME --renew"
	case MemberCertExpired:
		fix = "To renew it: " + renew + ". Then copy the files to the member"
	case CertHostMismatch:
		fix = "Name all hosts of the member: " + renew + " --host HOSTS. Then copy the files to the member"
	case MemberLacksAuth:
		fix = "Add --auth to its settings, and restart it on its machine: " + cmdRestartMember
	case NotAMember:
		fix = "Name the gRPC address of a member: " + statusCommand("HOST:PORT")
	}
	return Problem{failure, fix}
}
