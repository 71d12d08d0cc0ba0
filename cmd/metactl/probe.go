package main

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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// probeResult is the status that one endpoint returned, or the error.
type probeResult struct {
	endpoint string
	// id is the id of the member at the endpoint. It is empty if it is unknown.
	id     string
	status *metasrvpb.StatusResponse
	err    error
	// otherCluster is true if the endpoint belongs to a different cluster than most endpoints.
	otherCluster bool
	// activeInRaft is true if the member list shows this member as active in raft, even if the
	// probe failed.
	activeInRaft bool
}

// probeAll asks all endpoints for their own status at the same time. The responses are in the order
// of the endpoints.
func (a *app) probeAll(ctx context.Context, endpoints []string) []probeResult {
	results := make([]probeResult, len(endpoints))
	var wg sync.WaitGroup
	for i, e := range endpoints {
		wg.Go(func() {
			results[i].endpoint = e
			results[i].status, results[i].err = a.probe(ctx, e)
			results[i].id = results[i].status.GetMember().GetId()
		})
	}
	wg.Wait()
	return results
}

func (a *app) probe(ctx context.Context, endpoint string) (*metasrvpb.StatusResponse, error) {
	conn, err := a.connect(endpoint)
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

// dialAny returns nil as soon as any endpoint accepts a TCP connection. Otherwise it returns
// ctx.Err() or an unreachableError. It lets commands fail fast, whereas the client library would
// retry until the deadline.
func dialAny(ctx context.Context, endpoints []string) error {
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
	un := &unreachableError{}
	for i, e := range endpoints {
		un.results = append(un.results, probeResult{endpoint: e, err: errs[i]})
	}
	return un
}

// unreachableError means that no endpoint responded.
type unreachableError struct{ results []probeResult }

func (e *unreachableError) Error() string { return "no metasrv responded" }

const (
	msgConnectionRefused = "connection refused: nothing listens there"
	msgTimeout           = "no response in time"
	msgNoGRPC            = "responds, but doesn't speak gRPC in plaintext: does it need TLS (--cacert), or is it the HTTP or the raft port?"
	// msgWrongHost is the message for all x509 host name verification errors.
	msgWrongHost = "has a certificate for other addresses: create it again, with this address as --host"
)

// failureKind classifies why a call to an endpoint failed.
type failureKind int

const (
	// failureUnreachable means that the endpoint is unreachable. As the zero value, it is also the
	// kind of a nil error.
	failureUnreachable failureKind = iota
	// failureTimeout means that the call timed out. Nothing is known about the endpoint.
	failureTimeout
	// failureRejected means that a member is reachable, but refuses this caller.
	failureRejected
	// failureWrongProtocol means that the server is not a member, or that only one side uses TLS.
	failureWrongProtocol
)

// serverResponded reports whether a server responded, although the call failed.
func (c failureKind) serverResponded() bool { return c == failureRejected || c == failureWrongProtocol }

// errorReason returns a short explanation of a connection error.
func errorReason(err error) string {
	_, reason := classifyError(err)
	return reason
}

// failureMessage formats the probe error, prefixed with the endpoint.
func (a probeResult) failureMessage() string {
	c, reason := classifyError(a.err)
	if c.serverResponded() {
		return a.endpoint + " " + reason
	}
	return a.endpoint + " does not respond: " + reason
}

// classifyError returns the kind of a connection error, and a short explanation. If the server is
// reachable, the explanation is worded to follow its address, as in "has no TLS".
func classifyError(err error) (failureKind, string) {
	c := failureCauseOf(err)
	return c.kind, c.reason
}

// failureCause is the classification and explanation of a failed call.
type failureCause struct {
	kind   failureKind
	reason string
	// refusal is why the server rejected the call. It is valid only if the endpoint is reachable.
	refusal health.RejectionReason
}

// failureCauseOf classifies err by its gRPC code and message.
func failureCauseOf(err error) failureCause {
	if err == nil {
		return failureCause{}
	}
	msg := err.Error()
	if st, ok := status.FromError(err); ok {
		msg = st.Message()
		switch st.Code() {
		case codes.DeadlineExceeded:
			return failureCause{kind: failureTimeout, reason: msgTimeout}
		case codes.Unimplemented:
			return failureCause{failureWrongProtocol, "responds, but is not metasrv", health.NotAMember}
		case codes.Unauthenticated, codes.PermissionDenied:
			return failureCause{failureRejected, "refuses this caller: " + msg, health.NeedsToken}
		}
	}
	for _, known := range []struct {
		part string
		failureCause
	}{
		{health.MsgAuthMissing, failureCause{failureRejected, health.MsgAuthMissing + ": restart it with --auth", health.MemberLacksAuth}},
		{"has no TLS", failureCause{failureWrongProtocol, "has no TLS: leave --cacert, --cert and --key out", health.NeedsPlaintext}},
		{"certificate required", failureCause{failureRejected, "asks for a certificate: use --cert and --key", health.NeedsCertificate}},
		{"expired certificate", failureCause{failureRejected, "says that the certificate of --cert has expired or is not valid yet: renew it, or compare the clocks", health.CallerCertExpired}},
		{"certificate has expired or is not yet valid", failureCause{failureRejected, "has a certificate that has expired or is not valid yet: renew it, or compare the clocks", health.MemberCertExpired}},
		{"certificate is valid for", failureCause{failureRejected, msgWrongHost, health.CertHostMismatch}},
		{"certificate is not valid for any names", failureCause{failureRejected, msgWrongHost, health.CertHostMismatch}},
		{"doesn't contain any IP SANs", failureCause{failureRejected, msgWrongHost, health.CertHostMismatch}},
		{"certificate relies on legacy Common Name field", failureCause{failureRejected, msgWrongHost, health.CertHostMismatch}},
		{"bad certificate", failureCause{failureRejected, "does not accept the certificate of --cert", health.NeedsCertificate}},
		{"unknown certificate authority", failureCause{failureRejected, "does not know the CA of --cert", health.NeedsCertificate}},
		{"signed by unknown authority", failureCause{failureRejected, "has a certificate that another CA than --cacert signed", health.NeedsCA}},
		{"missing selected ALPN property", failureCause{failureWrongProtocol, "responds with TLS, but doesn't speak gRPC: is it the HTTP or the raft port, or a proxy without HTTP/2?", health.NotAMember}},
		{"tls: ", failureCause{failureRejected, "", health.NeedsCertificate}},
		{"connection refused", failureCause{kind: failureUnreachable, reason: msgConnectionRefused}},
		{"no such host", failureCause{kind: failureUnreachable, reason: "no such host"}},
		{"i/o timeout", failureCause{kind: failureTimeout, reason: msgTimeout}},
		{"deadline exceeded", failureCause{kind: failureTimeout, reason: msgTimeout}},
		{"no route to host", failureCause{kind: failureUnreachable, reason: "no route to host"}},
		{"network is unreachable", failureCause{kind: failureUnreachable, reason: "network is unreachable"}},
		{"use of closed network connection", failureCause{kind: failureTimeout, reason: msgTimeout}}, // gRPC closed it after a timeout
		{"error reading server preface", failureCause{failureWrongProtocol, msgNoGRPC, health.NeedsCA}},
		{"failed to read server preface", failureCause{failureWrongProtocol, msgNoGRPC, health.NeedsCA}},
		{"broken pipe", failureCause{failureWrongProtocol, msgNoGRPC, health.NeedsCA}}, // a TLS server rejected plaintext
		{"connection reset", failureCause{failureWrongProtocol, "closed the connection: does it need TLS (--cacert)?", health.NeedsCA}},
	} {
		if strings.Contains(msg, known.part) {
			known.reason = cmp.Or(known.reason, "refuses the connection: "+msg)
			return known.failureCause
		}
	}
	return failureCause{kind: failureUnreachable, reason: msg}
}

// failureKind returns why the call failed.
func (a probeResult) failureKind() failureKind {
	c, _ := classifyError(a.err)
	return c
}

// finishedInTime reports whether the probe finished before its timeout, even if it failed.
func (a probeResult) finishedInTime() bool { return a.failureKind() != failureTimeout }

// describe returns the response of an endpoint in one line.
func (a probeResult) describe() string {
	if a.err != nil {
		return errorReason(a.err)
	}
	m, leader := a.status.GetMember(), a.status.GetLeader()
	if waits := a.status.GetWaitsFor(); waits != "" {
		return fmt.Sprintf("%s, waits for %s", m.GetId(), waits)
	}
	says := fmt.Sprintf("%s, %s in term %d", m.GetId(), a.role(), a.status.GetTerm())
	switch {
	case leader == nil:
		return says + ", knows no metasrv leader"
	case leader.GetId() != m.GetId():
		return says + ", follows " + leader.GetId()
	case !a.status.GetLeaderReady():
		return says + ", still taking over"
	}
	return says
}

func (a probeResult) role() string {
	if a.status.GetWaitsFor() != "" {
		return "waits"
	}
	m := a.status.GetMember()
	leads := a.status.GetLeader().GetId() == m.GetId() && m.GetId() != ""
	return memberRole(&metasrvpb.Member{Leader: leads, Voter: m.GetVoter()})
}
