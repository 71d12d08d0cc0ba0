package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MsgAuthMissing is the error text of a member that runs without the required --auth. metactl
// recognizes the error by this text.
const MsgAuthMissing = "serves no client, because it runs without --auth and the cluster requires authentication"

// AuthMissing describes a member that serves no client, because it lacks --auth.
func AuthMissing(id string) Problem {
	return CallerRefused(id, "member "+id+" "+MsgAuthMissing, MemberLacksAuth)
}

// PeerTLSFails describes a member whose requests to another member fail because of TLS.
func PeerTLSFails(from, to string, cause error) Problem {
	says := func(part string) bool { return strings.Contains(cause.Error(), part) }
	owner, checker := to, from // who owns and who rejected the certificate
	if says("remote error") {
		owner, checker = from, to
	}
	renew := "metactl cert create-member " + owner + " --renew"
	if strings.Contains(owner, ":") { // an address, not a member id
		renew = "metactl cert create-member ID --renew"
	}
	const noRestart = ". Members read changed files without a restart"
	var fix string
	switch {
	case says("is not encrypted"), says("needs TLS"):
		fix = "Give both the same --peer-… flags, and restart the changed member: " + cmdRestartMember
	case says("expired"):
		fix = "Compare the clocks, or renew the certificate: " + renew + noRestart
	case says("authority"):
		fix = fmt.Sprintf("Append its intermediates to its file, add its CA to --peer-trusted-ca-file of %s, or create it again with the CA of the cluster: %s", checker, renew) + noRestart
	case says("may not be allowed"):
		fix = fmt.Sprintf("The log of %s has the reason. Add a name of this certificate to its peer-cert-allowed-cn or peer-cert-allowed-uri, "+
			"and reload its configuration file: systemctl reload metasrv", checker)
	default:
		fix = "Create it again, for all hosts of the member: " + renew + " --host HOSTS" + noRestart
	}
	return Problem{fmt.Sprintf("TLS from member %s to %s fails: %v", from, to, cause), fix}
}

// TLSPreventsElection describes a cluster without a metasrv leader, in which peer TLS fails.
func TLSPreventsElection() Problem {
	return Problem{
		"the cluster has no metasrv leader, and TLS between its members fails",
		"Keep their data folders. Correct the other problems, then wait: " + cmdAwaitElection,
	}
}

// hasTLSProblem reports whether problems includes a peer TLS failure.
func hasTLSProblem(problems []*metasrvpb.Problem) bool {
	return slices.ContainsFunc(problems, func(p *metasrvpb.Problem) bool { return p.GetKind() == KindPeerTLS })
}

// IsBlockedOnlyByTLS reports whether s shows a peer TLS failure, and the member is not also waiting
// for an unresponsive peer.
func IsBlockedOnlyByTLS(s *metasrvpb.StatusResponse) bool {
	return hasTLSProblem(s.GetProblems()) && !strings.Contains(s.GetWaitsFor(), "does not answer")
}

// NodeTLSFailures describes TLS handshake failures on a member, which may explain why some nodes
// send no heartbeats.
func NodeTLSFailures(member, refusal string) Problem {
	return Problem{
		fmt.Sprintf("nodes are silent, and TLS connections to member %s fail, such as one %s", member, refusal),
		"If a silent node runs, give it the current CA and a new certificate: metactl cert create-client NAME --renew",
	}
}

// RestoredTokensUnconfirmed describes tokens of a restored state that no admin has confirmed.
func RestoredTokensUnconfirmed(callers []string) Problem {
	n := uint64(len(callers))
	return Problem{
		fmt.Sprintf("%s of the restored state %s valid, even if revoked after the backup: %s", plural(n, "token"), isOrAre(n), joinTruncated(callers)),
		"As an admin, look at them: metactl token list. Revoke again what was revoked: metactl token revoke NAME. Then confirm the others: metactl token confirm",
	}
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
	switch e.Kind {
	case CredentialCA:
		return Problem{
			fmt.Sprintf("the CA %q in the certificate chain of callers%s. From then on, these callers can't connect again", e.Name, when),
			"Renew that CA and replace the chains, or give the callers certificates of another CA: metactl cert create-client NAME --renew",
		}
	case CredentialCertificate:
		return Problem{
			fmt.Sprintf("the certificate of the caller %q%s. From then on, the caller can't connect again", e.Name, when),
			fmt.Sprintf("Renew it, and copy the files to the caller: metactl cert create-client %s --renew. If this stays afterwards, restart the caller", e.Name),
		}
	}
	fix := "Write a new token to the caller's token file: metactl token create --name NEW-NAME --ttl " + e.TTL.String() + " --role " + e.Role
	if e.Node != 0 {
		fix += fmt.Sprintf(" --node %d", e.Node)
	}
	if !expired {
		fix += fmt.Sprintf(" --replaces %s. Then: metactl token revoke %s", e.Name, e.Name)
	}
	return Problem{fmt.Sprintf("the token %q, which a caller has used in the last minutes,%s", e.Name, when), fix}
}
