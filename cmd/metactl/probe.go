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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// answer is the answer of one endpoint about itself.
type answer struct {
	endpoint string
	// id is the id of the member at the endpoint. It is empty if it is unknown.
	id     string
	status *metasrvpb.StatusResponse
	err    error
	// foreign says that the answer is from another cluster than most answers.
	foreign bool
	// heard says that the member takes part in raft, by what another member has said.
	heard bool
}

// askAll asks all endpoints for their own status at the same time. The answers are in the order of
// the endpoints.
func (a *app) askAll(ctx context.Context, endpoints []string) []answer {
	answers := make([]answer, len(endpoints))
	var wg sync.WaitGroup
	for i, e := range endpoints {
		wg.Go(func() {
			answers[i].endpoint = e
			answers[i].status, answers[i].err = a.ask(ctx, e)
			answers[i].id = answers[i].status.GetMember().GetId()
		})
	}
	wg.Wait()
	return answers
}

func (a *app) ask(ctx context.Context, endpoint string) (*metasrvpb.StatusResponse, error) {
	conn, err := a.connect(endpoint)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return metasrvpb.NewClusterClient(conn).Status(ctx, &metasrvpb.StatusRequest{
		Header: &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE},
	})
}

// memberAt returns the member that an endpoint leads to, or nil. One of the two addresses may have
// a host name, and the other one its IP address.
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
			resolved = resolve(ctx, endpoint)
		}
		for _, addr := range resolve(ctx, m.GetGrpcAddr()) {
			if slices.Contains(resolved, addr) {
				return m
			}
		}
	}
	return nil
}

// resolve returns the IP addresses of an address, each with its port. It returns an empty list if
// the host name is unknown.
func resolve(ctx context.Context, addr string) []string {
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

// reach returns nil as soon as one endpoint accepts a connection. Otherwise it returns the errors
// of all endpoints. If ctx has ended before that, it returns the error of ctx, because the other
// answers are unknown. The client library would keep trying until the time is up.
func reach(ctx context.Context, endpoints []string) error {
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
	switch {
	case accepted.Load():
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	un := &unreachableError{}
	for i, e := range endpoints {
		un.answers = append(un.answers, answer{endpoint: e, err: errs[i]})
	}
	return un
}

// unreachableError says that no endpoint answered.
type unreachableError struct{ answers []answer }

func (e *unreachableError) Error() string { return "no metasrv answered" }

const (
	refused = "connection refused: nothing listens there"
	tooLate = "no answer in time"
	noGRPC  = "answers, but doesn't speak gRPC in plaintext: does it need TLS (--cacert), or is it the HTTP or the raft port?"
	// otherAddresses is for all errors of crypto/x509 about the names in a certificate.
	otherAddresses = "has a certificate for other addresses: create it again, with this address as --host"
)

// contact says how far a call to an endpoint came.
type contact int

const (
	// unreached means that nothing answers there, or that the call has not failed.
	unreached contact = iota
	// late means that there was too little time to answer. Nothing is known about the endpoint.
	late
	// refusing means that a member answers, but not to this caller.
	refusing
	// foreign means that what answers is not a member, or doesn't use TLS as the caller does.
	foreign
)

// speaks reports whether something answers. The reason is then a predicate, such as "has no TLS".
func (c contact) speaks() bool { return c == refusing || c == foreign }

// why returns the part of a connection error that a person needs.
func why(err error) string {
	_, reason := whyOf(err)
	return reason
}

// failure says that an endpoint has not answered as a member, and why.
func (a answer) failure() string {
	c, reason := whyOf(a.err)
	if c.speaks() {
		return a.endpoint + " " + reason
	}
	return a.endpoint + " does not answer: " + reason
}

// whyOf returns how far a call came that failed with err, and the result of why.
func whyOf(err error) (contact, string) {
	c := causeOf(err)
	return c.contact, c.says
}

// cause is why a call has failed.
type cause struct {
	contact contact
	says    string
	// refusal has a meaning only if the contact speaks.
	refusal health.Refusal
}

// causeOf returns why a call has failed with err.
func causeOf(err error) cause {
	if err == nil {
		return cause{}
	}
	msg := err.Error()
	if st, ok := status.FromError(err); ok {
		msg = st.Message()
		switch st.Code() {
		case codes.DeadlineExceeded:
			return cause{contact: late, says: tooLate}
		case codes.Unimplemented:
			return cause{foreign, "answers, but is not metasrv", health.NotAMember}
		case codes.Unauthenticated, codes.PermissionDenied:
			return cause{refusing, "refuses this caller: " + msg, health.NeedsToken}
		}
	}
	for _, known := range []struct {
		part string
		cause
	}{
		{health.LacksAuth, cause{refusing, health.LacksAuth + ": restart it with --auth", health.MemberLacksAuth}},
		{"has no TLS", cause{foreign, "has no TLS: leave --cacert, --cert and --key out", health.NeedsPlaintext}},
		{"certificate required", cause{refusing, "asks for a certificate: use --cert and --key", health.NeedsCertificate}},
		{"expired certificate", cause{refusing, "says that the certificate of --cert has expired or is not valid yet: renew it, or compare the clocks", health.CallerExpired}},
		{"certificate has expired or is not yet valid", cause{refusing, "has a certificate that has expired or is not valid yet: renew it, or compare the clocks", health.MemberExpired}},
		{"certificate is valid for", cause{refusing, otherAddresses, health.OtherHosts}},
		{"certificate is not valid for any names", cause{refusing, otherAddresses, health.OtherHosts}},
		{"doesn't contain any IP SANs", cause{refusing, otherAddresses, health.OtherHosts}},
		{"certificate relies on legacy Common Name field", cause{refusing, otherAddresses, health.OtherHosts}},
		{"bad certificate", cause{refusing, "does not accept the certificate of --cert", health.NeedsCertificate}},
		{"unknown certificate authority", cause{refusing, "does not know the CA of --cert", health.NeedsCertificate}},
		{"signed by unknown authority", cause{refusing, "has a certificate that another CA than --cacert signed", health.NeedsCA}},
		{"missing selected ALPN property", cause{foreign, "answers with TLS, but doesn't speak gRPC: is it the HTTP or the raft port, or a proxy without HTTP/2?", health.NotAMember}},
		{"tls: ", cause{refusing, "", health.NeedsCertificate}},
		{"connection refused", cause{contact: unreached, says: refused}},
		{"no such host", cause{contact: unreached, says: "no such host"}},
		{"i/o timeout", cause{contact: late, says: tooLate}},
		{"deadline exceeded", cause{contact: late, says: tooLate}},
		{"no route to host", cause{contact: unreached, says: "no route to host"}},
		{"network is unreachable", cause{contact: unreached, says: "network is unreachable"}},
		{"use of closed network connection", cause{contact: late, says: tooLate}}, // by gRPC, because the endpoint was silent
		{"error reading server preface", cause{foreign, noGRPC, health.NeedsCA}},
		{"failed to read server preface", cause{foreign, noGRPC, health.NeedsCA}},
		{"broken pipe", cause{foreign, noGRPC, health.NeedsCA}}, // a member with TLS has closed the connection at the first byte
		{"connection reset", cause{foreign, "closed the connection: does it need TLS (--cacert)?", health.NeedsCA}},
	} {
		if strings.Contains(msg, known.part) {
			known.says = cmp.Or(known.says, "refuses the connection: "+msg)
			return known.cause
		}
	}
	return cause{contact: unreached, says: msg}
}

// contact returns how far the call came that has failed.
func (a answer) contact() contact {
	c, _ := whyOf(a.err)
	return c
}

// withTimeout returns false if the endpoint had too little time to answer.
func (a answer) inTime() bool { return a.contact() != late }

// describe returns the answer of an endpoint in one line.
func (a answer) describe() string {
	if a.err != nil {
		return why(a.err)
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

func (a answer) role() string {
	if a.status.GetWaitsFor() != "" {
		return "waits"
	}
	m := a.status.GetMember()
	leads := a.status.GetLeader().GetId() == m.GetId() && m.GetId() != ""
	return memberRole(&metasrvpb.Member{Leader: leads, Voter: m.GetVoter()})
}
