package server

import (
	"context"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/access"
)

const (
	// forwardedBy is the metadata key with the id of the member that has forwarded a request.
	forwardedBy = "metasrv-forwarded-by"
	// leaderPatience is how long a request waits for a metasrv leader to forward it to.
	leaderPatience = 3 * time.Second
	leaderPause    = 20 * time.Millisecond
)

// forwarder forwards requests to the metasrv leader. Clients of the early public protocol send all
// requests to any member, and don't follow redirects.
type forwarder struct {
	// security is nil if members talk in plaintext.
	security *access.TLS
	// tracing has the options for spans.
	tracing []grpc.DialOption

	mu   sync.Mutex
	addr string
	conn *grpc.ClientConn
}

// forward sends a request that this member has refused to the metasrv leader, and returns its
// response. It returns refusal if no metasrv leader is known, or if another member has forwarded
// the request already. If the metasrv leader doesn't respond, it returns ErrOutcomeUnknown. The
// certificate of a caller can't be forwarded, so a caller that needs a role needs a token.
func (i *interceptor) forward(ctx context.Context, fullMethod string, req any, refusal error) (proto.Message, error) {
	if md, ok := metadata.FromIncomingContext(ctx); ok && len(md.Get(forwardedBy)) > 0 {
		return nil, refusal
	}
	request, ok := req.(proto.Message)
	if !ok {
		return nil, refusal
	}
	if i.gate.Enabled() && len(access.CredentialOf(ctx).Authorization) == 0 {
		return nil, metasrv.ErrUnauthenticated.With("member %s forwards this request to the metasrv leader, but can't forward a certificate: send a token", i.member.ID())
	}
	method, _ := nativeMethod(fullMethod)
	resp, err := responseOf(method)
	if err != nil {
		return nil, refusal
	}
	conn, err := i.leaderConn(ctx)
	if err != nil {
		return nil, refusal
	}
	ctx = metadata.AppendToOutgoingContext(access.WithToken(ctx), forwardedBy, i.member.ID(), access.ForwardedFor, access.AddressOf(ctx))
	var leader peer.Peer // set when the request has been sent on a connection
	err = conn.Invoke(ctx, fullMethod, request, resp, grpc.Peer(&leader))
	switch {
	case err == nil:
		return resp, nil
	case leader.Addr == nil:
		return nil, metasrv.ErrNotLeader.With("%v; the request can't be forwarded: %s", refusal, status.Convert(err).Message())
	}
	return nil, metasrv.ErrOutcomeUnknown.With("the request may have been executed or not: the metasrv leader at %s gave no answer: %v",
		leader.Addr, err)
}

// leaderConn returns a connection to the metasrv leader. It waits up to leaderPatience for one.
func (i *interceptor) leaderConn(ctx context.Context) (*grpc.ClientConn, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderPatience)
	defer cancel()
	for {
		record, ok := i.member.Leader()
		if ok && record.GetId() != i.member.ID() && record.GetGrpcAddr() != "" {
			return i.forwarder.to(record.GetGrpcAddr(), i.leaderTrust)
		}
		select {
		case <-time.After(leaderPause):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-i.member.Shutdown().Ending.Done():
			return nil, context.Cause(i.member.Shutdown().Ending)
		}
	}
}

// leaderTrust returns what identifies the gRPC port of the metasrv leader if clients have no
// certificates, and so no flag names its CA. The leader reports its certificate on the raft port.
// For leaders of earlier releases, the CAs of the members count, too.
func (s *services) leaderTrust(ctx context.Context) (trusted []*x509.Certificate) {
	if s.settings().GetClientCertificates() {
		return nil
	}
	if peers := s.certificates["peer"]; peers != nil {
		trusted = slices.Clone(peers.CAs())
	}
	leader, _ := s.member.Leader()
	if cert, err := x509.ParseCertificate(s.member.ReportOf(ctx, raftfsm.Member{Record: leader}).GetCertificate()); err == nil {
		trusted = append(trusted, cert)
	}
	return trusted
}

func (f *forwarder) to(addr string, trusted func(context.Context) []*x509.Certificate) (*grpc.ClientConn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addr == addr {
		return f.conn, nil
	}
	target, options := f.security.DialMember(addr, trusted)
	conn, err := grpc.NewClient(target, append(append(options, f.tracing...), grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(), // gRPC would ask DNS for a service config
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		// If the machine of the metasrv leader fails, the connection is not closed. Early clients
		// may have no deadline.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))...)
	if err != nil {
		return nil, err
	}
	if f.conn != nil {
		_ = f.conn.Close() // this fails requests to the earlier metasrv leader
	}
	f.addr, f.conn = addr, conn
	return conn, nil
}

func (f *forwarder) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.conn == nil {
		return nil
	}
	return f.conn.Close()
}
