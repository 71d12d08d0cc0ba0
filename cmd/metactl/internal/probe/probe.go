// Package probe asks each member directly for its status, and diagnoses the members that don't
// respond. It prints nothing.
package probe

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Prober asks the members of a cluster for their status.
type Prober struct {
	// Endpoints are the addresses that the user has named.
	Endpoints []string
	// Connect dials one address, with the credentials of the user.
	Connect func(endpoint string) (*grpc.ClientConn, error)
}

// Result is the status that one endpoint returned, or the error.
type Result struct {
	Endpoint string
	// ID is the id of the member at the endpoint. It is empty if it is unknown.
	ID     string
	Status *metasrvpb.StatusResponse
	Err    error
	// OtherCluster is true if the endpoint belongs to a different cluster than most endpoints.
	OtherCluster bool
	// activeInRaft is true if the member list shows this member as active in raft, even if the
	// probe failed.
	activeInRaft bool
}

// probeAll asks all endpoints for their own status at the same time. The responses are in the order
// of the endpoints.
func (p Prober) probeAll(ctx context.Context, endpoints []string) []Result {
	results := make([]Result, len(endpoints))
	var wg sync.WaitGroup
	for i, e := range endpoints {
		wg.Go(func() {
			results[i].Endpoint = e
			results[i].Status, results[i].Err = p.probe(ctx, e)
			results[i].ID = results[i].Status.GetMember().GetId()
		})
	}
	wg.Wait()
	return results
}

func (p Prober) probe(ctx context.Context, endpoint string) (*metasrvpb.StatusResponse, error) {
	conn, err := p.Connect(endpoint)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return metasrvpb.NewClusterClient(conn).Status(ctx, &metasrvpb.StatusRequest{
		Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE},
	})
}

// memberAt returns the member whose gRPC address matches endpoint, or nil. It resolves host names,
// so a name matches its IP address.
func memberAt(ctx context.Context, endpoint string, members []*metasrvpb.Member) *metasrvpb.Member {
	if i := slices.IndexFunc(members, func(m *metasrvpb.Member) bool { return m.GetGrpcAddr() == endpoint }); i >= 0 {
		return members[i]
	}
	var resolved []string
	for _, m := range members {
		_, port, _ := net.SplitHostPort(m.GetGrpcAddr())
		if port == "" || !strings.HasSuffix(endpoint, ":"+port) {
			continue
		}
		if resolved == nil {
			resolved = resolveHostPort(ctx, endpoint)
		}
		for _, addr := range resolveHostPort(ctx, m.GetGrpcAddr()) {
			if slices.Contains(resolved, addr) {
				return m
			}
		}
	}
	return nil
}

// resolveHostPort resolves a host:port address to its ip:port forms. It returns an empty list if
// the lookup fails.
func resolveHostPort(ctx context.Context, addr string) []string {
	resolved := []string{}
	host, port, _ := net.SplitHostPort(addr)
	ips, _ := net.DefaultResolver.LookupHost(ctx, host) // an IP address is returned as it is
	for _, ip := range ips {
		resolved = append(resolved, net.JoinHostPort(ip, port))
	}
	return resolved
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// DialAny returns nil as soon as any endpoint accepts a TCP connection. Otherwise it returns
// ctx.Err() or an UnreachableError. It lets commands fail fast, whereas the client library would
// retry until the deadline.
func DialAny(ctx context.Context, endpoints []string) error {
	errs := make([]error, len(endpoints))
	reached, cancel := context.WithCancel(ctx)
	defer cancel()
	var accepted atomic.Bool
	var wg sync.WaitGroup
	for i, e := range endpoints {
		wg.Go(func() {
			var d net.Dialer
			conn, err := d.DialContext(reached, "tcp", e)
			if err != nil {
				errs[i] = err
				return
			}
			conn.Close()
			accepted.Store(true)
			cancel()
		})
	}
	wg.Wait()
	deadline, limited := ctx.Deadline()
	switch {
	case accepted.Load():
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case limited && !time.Now().Before(deadline):
		// The dialer has its own timer, which may fire before the timer of ctx.
		return context.DeadlineExceeded
	}
	un := &UnreachableError{}
	for i, e := range endpoints {
		un.Results = append(un.Results, Result{Endpoint: e, Err: errs[i]})
	}
	return un
}

// UnreachableError means that no endpoint responded.
type UnreachableError struct{ Results []Result }

func (e *UnreachableError) Error() string { return "no metasrv responded" }

// Explanations of connection errors.
const (
	MsgConnectionRefused = "connection refused: nothing listens there"
	msgTimeout           = "no response in time"
	MsgNoGRPC            = "responds, but doesn't speak gRPC in plaintext: does it need TLS (--cacert), or is it the HTTP or the raft port?"
	// msgWrongHost is the message for all x509 host name verification errors.
	msgWrongHost = "has a certificate for other addresses: create it again, with this address as --host"
)

// FailureKind classifies why a call to an endpoint failed.
type FailureKind int

// The kinds of failures.
const (
	// failureUnreachable means that the endpoint is unreachable. As the zero value, it is also the
	// kind of a nil error.
	failureUnreachable FailureKind = iota
	// failureTimeout means that the call timed out. Nothing is known about the endpoint.
	failureTimeout
	// FailureRejected means that a member is reachable, but refuses this caller.
	FailureRejected
	// failureWrongProtocol means that the server is not a member, or that only one side uses TLS.
	failureWrongProtocol
)

// serverResponded reports whether a server responded, although the call failed.
func (c FailureKind) serverResponded() bool { return c == FailureRejected || c == failureWrongProtocol }

// ErrorReason returns a short explanation of a connection error.
func ErrorReason(err error) string {
	_, reason := classifyError(err)
	return reason
}

// FailureMessage formats the probe error, prefixed with the endpoint.
func (a Result) FailureMessage() string {
	c, reason := classifyError(a.Err)
	if c.serverResponded() {
		return a.Endpoint + " " + reason
	}
	return a.Endpoint + " does not respond: " + reason
}

// classifyError returns the kind of a connection error, and a short explanation. If the server is
// reachable, the explanation is worded to follow its address, as in "has no TLS".
func classifyError(err error) (FailureKind, string) {
	c := FailureCauseOf(err)
	return c.kind, c.reason
}

// FailureCause is the classification and explanation of a failed call.
type FailureCause struct {
	kind   FailureKind
	reason string
	// Refusal is why the server rejected the call. It is valid only if the endpoint is reachable.
	Refusal health.RejectionReason
}

// FailureCauseOf classifies err by its gRPC code and message.
func FailureCauseOf(err error) FailureCause {
	if err == nil {
		return FailureCause{}
	}
	msg := err.Error()
	if st, ok := status.FromError(err); ok {
		msg = st.Message()
		switch st.Code() {
		case codes.DeadlineExceeded:
			return FailureCause{kind: failureTimeout, reason: msgTimeout}
		case codes.Unimplemented:
			return FailureCause{failureWrongProtocol, "responds, but is not metasrv", health.NotAMember}
		case codes.Unauthenticated, codes.PermissionDenied:
			return FailureCause{FailureRejected, "refuses this caller: " + msg, health.NeedsToken}
		}
	}
	for _, known := range []struct {
		part string
		FailureCause
	}{
		{health.MsgAuthMissing, FailureCause{FailureRejected, health.MsgAuthMissing + ": restart it with --auth", health.MemberLacksAuth}},
		{"has no TLS", FailureCause{failureWrongProtocol, "has no TLS: leave --cacert, --cert and --key out", health.NeedsPlaintext}},
		{"certificate required", FailureCause{FailureRejected, "asks for a certificate: use --cert and --key", health.NeedsCertificate}},
		{"expired certificate", FailureCause{
			FailureRejected, "says that the certificate of --cert has expired or is not valid yet: renew it, or compare the clocks", health.CallerCertExpired,
		}},
		{"certificate has expired or is not yet valid", FailureCause{
			FailureRejected, "has a certificate that has expired or is not valid yet: renew it, or compare the clocks", health.MemberCertExpired,
		}},
		{"certificate is valid for", FailureCause{FailureRejected, msgWrongHost, health.CertHostMismatch}},
		{"certificate is not valid for any names", FailureCause{FailureRejected, msgWrongHost, health.CertHostMismatch}},
		{"doesn't contain any IP SANs", FailureCause{FailureRejected, msgWrongHost, health.CertHostMismatch}},
		{"certificate relies on legacy Common Name field", FailureCause{FailureRejected, msgWrongHost, health.CertHostMismatch}},
		{"bad certificate", FailureCause{FailureRejected, "does not accept the certificate of --cert", health.NeedsCertificate}},
		{"unknown certificate authority", FailureCause{FailureRejected, "does not know the CA of --cert", health.NeedsCertificate}},
		{"signed by unknown authority", FailureCause{FailureRejected, "has a certificate that another CA than --cacert signed", health.NeedsCA}},
		{"missing selected ALPN property", FailureCause{
			failureWrongProtocol, "responds with TLS, but doesn't speak gRPC: is it the HTTP or the raft port, or a proxy without HTTP/2?", health.NotAMember,
		}},
		{"tls: ", FailureCause{FailureRejected, "", health.NeedsCertificate}},
		{"connection refused", FailureCause{kind: failureUnreachable, reason: MsgConnectionRefused}},
		{"no such host", FailureCause{kind: failureUnreachable, reason: "no such host"}},
		{"i/o timeout", FailureCause{kind: failureTimeout, reason: msgTimeout}},
		{"deadline exceeded", FailureCause{kind: failureTimeout, reason: msgTimeout}},
		{"no route to host", FailureCause{kind: failureUnreachable, reason: "no route to host"}},
		{"network is unreachable", FailureCause{kind: failureUnreachable, reason: "network is unreachable"}},
		{"use of closed network connection", FailureCause{kind: failureTimeout, reason: msgTimeout}}, // gRPC closed it after a timeout
		{"error reading server preface", FailureCause{failureWrongProtocol, MsgNoGRPC, health.NeedsCA}},
		{"failed to read server preface", FailureCause{failureWrongProtocol, MsgNoGRPC, health.NeedsCA}},
		{"broken pipe", FailureCause{failureWrongProtocol, MsgNoGRPC, health.NeedsCA}}, // a TLS server rejected plaintext
		{"connection reset", FailureCause{failureWrongProtocol, "closed the connection: does it need TLS (--cacert)?", health.NeedsCA}},
	} {
		if strings.Contains(msg, known.part) {
			known.reason = cmp.Or(known.reason, "refuses the connection: "+msg)
			return known.FailureCause
		}
	}
	return FailureCause{kind: failureUnreachable, reason: msg}
}

// FailureKind returns why the call failed.
func (a Result) FailureKind() FailureKind {
	c, _ := classifyError(a.Err)
	return c
}

// FinishedInTime reports whether the probe finished before its timeout, even if it failed.
func (a Result) FinishedInTime() bool { return a.FailureKind() != failureTimeout }

// Describe returns the response of an endpoint in one line.
func (a Result) Describe() string {
	if a.Err != nil {
		return ErrorReason(a.Err)
	}
	m, leader := a.Status.GetMember(), a.Status.GetLeader()
	if waits := a.Status.GetWaitsFor(); waits != "" {
		return fmt.Sprintf("%s, waits for %s", m.GetId(), waits)
	}
	says := fmt.Sprintf("%s, %s in term %d", m.GetId(), a.Role(), a.Status.GetTerm())
	switch {
	case leader == nil:
		return says + ", knows no metasrv leader"
	case leader.GetId() != m.GetId():
		return says + ", follows " + leader.GetId()
	case !a.Status.GetLeaderReady():
		return says + ", still taking over"
	}
	return says
}

// Role returns the role that the member reports, or "waits" if it has not joined a cluster yet.
func (a Result) Role() string {
	if a.Status.GetWaitsFor() != "" {
		return "waits"
	}
	m := a.Status.GetMember()
	leads := a.Status.GetLeader().GetId() == m.GetId() && m.GetId() != ""
	return describe.MemberRole(&metasrvpb.Member{Leader: leads, Voter: m.GetVoter()})
}

// AllFailed reports whether every endpoint returned an error before the timeout.
func AllFailed(results []Result) bool {
	return !slices.ContainsFunc(results, func(a Result) bool { return a.Err == nil || !a.FinishedInTime() })
}
