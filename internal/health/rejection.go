package health

import (
	"cmp"

	"github.com/metasrv/metasrv/internal/shell"
)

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
func CallerRefused(id, endpoint, failure string, why RejectionReason) Problem {
	p := rowOf("caller_refused").problem("%s", failure).ofMember(id).about(subject{subjectEndpoint, endpoint})
	switch why {
	case NeedsCertificate:
		return p.run("Ask with a certificate that it accepts", "metactl status --cacert FILE --cert FILE --key FILE")
	case NeedsToken:
		return p.run("Ask with a token that it accepts", "metactl status --token-file FILE")
	case NeedsCA:
		return p.run("Ask with the CA of its certificate", "metactl status --cacert FILE")
	case NeedsPlaintext:
		return p.run("Ask in plaintext", "metactl status --cacert= --cert= --key=")
	case CallerCertExpired:
		return p.run("To renew it", "metactl cert create-client NAME --renew")
	case MemberCertExpired:
		return p.run("To renew it", renewCommand(id)).advise("Then copy the files to the member")
	case CertHostMismatch:
		return p.run("Name all hosts of the member", renewCommand(id, "--host HOSTS")).advise("Then copy the files to the member")
	case MemberLacksAuth:
		return p.run(addAuthAdvice, cmdRestartMember)
	case NotAMember:
		return p.run("Name the gRPC address of a member", statusCommand("HOST:PORT"))
	}
	return p
}

// renewCommand returns the command that renews the certificate of a member, whose id may be empty.
func renewCommand(id string, flags ...string) string {
	return "metactl cert create-member " + shell.Arg(cmp.Or(id, "ID"), append([]string{"--renew"}, flags...)...)
}
