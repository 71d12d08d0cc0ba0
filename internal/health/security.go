package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MsgAuthMissing is the error text of a member that runs without the required --auth. metactl
// recognizes the error by this text.
const MsgAuthMissing = "serves no client, because it runs without --auth and the cluster requires authentication"

const addAuthAdvice = "Add --auth to its settings, and restart it on its machine"

// AuthMissing describes a member that serves no client, because it lacks --auth.
func AuthMissing(id string) Problem {
	return rowOf(KindAuthMissing).problem("member %s %s", id, MsgAuthMissing).ofMember(id).run(addAuthAdvice, cmdRestartMember)
}

// TLSFault is the reason why TLS between two members fails.
type TLSFault int

const (
	// TLSBadCertificate is any other fault, such as a certificate for the wrong host.
	TLSBadCertificate TLSFault = iota
	// TLSOnOneSide means that only one of the members uses TLS.
	TLSOnOneSide
	// TLSExpired means that a certificate has expired, or is not valid yet.
	TLSExpired
	// TLSUnknownCA means that the CA of a certificate is not trusted.
	TLSUnknownCA
	// TLSNotAllowed means that the name or the role of a certificate is refused.
	TLSNotAllowed
)

// PeerTLSFails describes a member whose requests to another member fail because of TLS. to is an
// address if the id is unknown.
func PeerTLSFails(from, to string, fault TLSFault, cause error) Problem {
	owner, checker := to, from // who owns and who rejected the certificate
	if certs.IsAlert(cause) {
		owner, checker = from, to
	}
	if strings.Contains(owner, ":") { // an address, not a member id
		owner = "ID"
	}
	renew := renewCommand(owner)
	const noRestart = "Members read changed files without a restart"
	p := rowOf(KindPeerTLS).problem("TLS from member %s to %s fails: %v", from, to, cause).ofMember(to).about(subject{subjectMember, from})
	switch fault {
	case TLSOnOneSide:
		return p.run("Give both the same --peer-… flags, and restart the changed member", cmdRestartMember)
	case TLSExpired:
		return p.run("Compare the clocks, or renew the certificate", renew).advise(noRestart)
	case TLSUnknownCA:
		return p.run("Append its intermediates to its file, add its CA to --peer-trusted-ca-file of "+checker+
			", or create it again with the CA of the cluster", renew).advise(noRestart)
	case TLSNotAllowed:
		return p.run("The log of "+checker+" has the reason. Add a name of this certificate to its peer-cert-allowed-cn or peer-cert-allowed-uri, "+
			"and reload its configuration file", cmdReloadMember)
	default:
		return p.run("Create it again, for all hosts of the member", renewCommand(owner, "--host HOSTS")).advise(noRestart)
	}
}

// TLSPreventsElection describes a cluster without a metasrv leader, in which peer TLS fails.
func TLSPreventsElection() Problem {
	return rowOf("tls_prevents_election").problem("the cluster has no metasrv leader, and TLS between its members fails").
		run("Keep their data folders. Correct the other problems, then wait", cmdAwaitElection)
}

// hasTLSProblem reports whether problems includes a peer TLS failure.
func hasTLSProblem(problems []*metasrvpb.Problem) bool {
	return slices.ContainsFunc(problems, func(p *metasrvpb.Problem) bool { return p.GetKind() == KindPeerTLS })
}

// IsBlockedOnlyByTLS reports whether s shows a peer TLS failure, and the member is not also waiting
// for an unresponsive peer.
func IsBlockedOnlyByTLS(s *metasrvpb.StatusResponse) bool {
	return hasTLSProblem(s.GetProblems()) && !JoinWaitOf(s).MemberSilent
}

// NodeTLSFailures describes TLS handshake failures on a member, which may explain why some nodes
// send no heartbeats.
func NodeTLSFailures(member, refusal string) Problem {
	return rowOf("node_tls").problem("nodes are silent, and TLS connections to member %s fail, such as one %s", member, refusal).
		ofMember(member).
		run("If a silent node runs, give it the current CA and a new certificate", "metactl cert create-client NAME --renew")
}

// RestoredTokensUnconfirmed describes tokens of a restored state that no admin has confirmed.
func RestoredTokensUnconfirmed(callers []string) Problem {
	n := uint64(len(callers))
	return rowOf("unconfirmed_tokens").problem("%s of the restored state %s valid, even if revoked after the backup: %s",
		plural.Count(n, "token"), isOrAre(n), joinTruncated(callers)).
		inspect("As an admin, look at them", "metactl token list").
		run("Revoke again what was revoked", "metactl token revoke NAME").
		run("Then confirm the others", "metactl token confirm")
}

// joinTruncated joins the first five names, for a message.
func joinTruncated(names []string) string {
	const shown = 5
	if len(names) > shown {
		return strings.Join(names[:shown], ", ") + " and more"
	}
	return strings.Join(names, ", ")
}

// Kinds of client credentials. They are also metric label values.
const (
	CredentialToken       = "token"
	CredentialCertificate = "certificate"
	// CredentialCA is an intermediate or root CA in the chain of a certificate.
	CredentialCA = "ca"
)

// CredentialKinds returns all kinds of credentials.
func CredentialKinds() []string {
	return []string{CredentialCA, CredentialCertificate, CredentialToken}
}

// CredentialExpiry describes the earliest-expiring client credential of one kind.
type CredentialExpiry struct {
	Kind, Name string
	At         time.Time
	// TTL, Role and Node are set only for tokens.
	TTL  time.Duration
	Role string
	Node uint64
	// Others lists the names of other credentials of this kind that expire soon.
	Others []string
}

// CredentialExpires describes client credentials that expire soon or have expired.
func CredentialExpires(e CredentialExpiry, now time.Time) Problem {
	when, expired := " expires at "+formatTime(e.At), e.At.Before(now)
	if expired {
		when = " has expired at " + formatTime(e.At)
	}
	if len(e.Others) > 0 {
		when += ", followed by " + joinTruncated(e.Others)
	}
	credential := subject{subjectCredential, e.Name}
	switch e.Kind {
	case CredentialCA:
		return rowOf("caller_ca_expires").problem("the CA %q in the certificate chain of callers%s. From then on, these callers can't connect again",
			e.Name, when).
			about(credential).
			run("Renew that CA and replace the chains, or give the callers certificates of another CA", "metactl cert create-client NAME --renew")
	case CredentialCertificate:
		return rowOf("caller_certificate_expires").problem("the certificate of the caller %q%s. From then on, the caller can't connect again", e.Name, when).
			about(credential).
			run("Renew it, and copy the files to the caller", "metactl cert create-client "+shell.Arg(e.Name, "--renew")).
			advise("If this stays afterwards, restart the caller")
	}
	const advice = "Write a new token to the caller's token file"
	create := "metactl token create --name NEW-NAME --ttl " + e.TTL.String() + " --role " + e.Role
	if e.Node != 0 {
		create += fmt.Sprintf(" --node %d", e.Node)
	}
	p := rowOf("token_expires").problem("the token %q, which a caller has used in the last minutes,%s", e.Name, when).about(credential)
	if expired {
		return p.run(advice, create)
	}
	return p.run(advice, create+" --replaces "+shell.Quote(e.Name)).run("Then", "metactl token revoke "+shell.Arg(e.Name))
}

// CertificateExpires describes a member's certificate that expires soon.
func CertificateExpires(member string, ports []string, end time.Time) Problem {
	return rowOf("certificate_expires").problem("the certificate of member %s for its %s ends at %s", member, formatPorts(ports), formatTime(end)).
		ofMember(member).
		run("Renew it, and copy the files to the member", renewCommand(member))
}

// CAExpires describes a trusted CA that expires soon. The CA is shared by all members, so the
// message contains no member id.
func CAExpires(ports []string, end time.Time) Problem {
	return rowOf("ca_expires").problem("the CA for the %s of the members ends at %s", formatPorts(ports), formatTime(end)).
		run("Create a new CA, and have all members trust both before you change to it", "metactl cert create-ca --dir new")
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// formatPorts returns "peer port", or "client and peer ports".
func formatPorts(ports []string) string {
	text := strings.Join(ports, " and ") + " port"
	if len(ports) > 1 {
		text += "s"
	}
	return text
}
