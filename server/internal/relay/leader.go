package relay

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// Member is the subset of member.Member that this package uses.
type Member interface {
	AskMember(ctx context.Context, id string, request *peerpb.Request) (*peerpb.Response, error)
	ID() string
	Leader() (*storagepb.MemberRecord, bool)
	Members() []raftfsm.Member
	PeerReport(ctx context.Context, other raftfsm.Member) *peerpb.MemberReport
	RemoteLeader() *metasrvpb.Member
	Shutdown() *member.Shutdown
}

const (
	// leaderWaitTimeout is how long forwarding waits for a metasrv leader to be known.
	leaderWaitTimeout = 3 * time.Second
	leaderPollPeriod  = 20 * time.Millisecond

	reconnectDelay, connectTimeout = 3 * time.Second, 20 * time.Second
	checkTimeout                   = 100 * time.Millisecond
)

// Config configures the connection on which requests are forwarded to the metasrv leader.
type Config struct {
	// TLS is nil if the gRPC ports use plaintext.
	TLS *access.TLS
	// PeerCerts holds the certificates of the raft port. It may be nil.
	PeerCerts *certs.Store
	// HasClientCA is true if a trusted CA is configured for the gRPC port.
	HasClientCA bool
	// Dial opens a connection. nil means TCP.
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	DialOptions []grpc.DialOption
}

// Leader keeps a connection to the gRPC port of the metasrv leader.
type Leader struct {
	member Member
	config Config

	mu   sync.Mutex
	addr string
	conn *grpc.ClientConn
}

// NewLeader returns a Leader that dials on first use. The caller must close it.
func NewLeader(m Member, config Config) *Leader {
	if config.Dial == nil {
		config.Dial = peernet.TCP{}.Dial
	}
	return &Leader{member: m, config: config}
}

// Conn returns a connection to the metasrv leader. It waits up to leaderWaitTimeout for a
// leader to be known.
func (l *Leader) Conn(ctx context.Context) (*grpc.ClientConn, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		record, ok := l.member.Leader()
		if ok && record.GetId() != l.member.ID() && record.GetGrpcAddr() != "" {
			return l.connTo(record.GetGrpcAddr())
		}
		select {
		case <-time.After(leaderPollPeriod):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.member.Shutdown().Closing.Done():
			return nil, context.Cause(l.member.Shutdown().Closing)
		}
	}
}

// trustedCerts returns the certificates to trust when dialing the gRPC port of member m, or nil if
// a CA is configured for that port. It fetches the member's certificate over the raft port.
// Members of older releases don't send one, so the peer CAs are included as a fallback.
func (l *Leader) trustedCerts(ctx context.Context, m *storagepb.MemberRecord) (trusted []*x509.Certificate) {
	if l.config.HasClientCA {
		return nil
	}
	if peers := l.config.PeerCerts; peers != nil {
		trusted = slices.Clone(peers.CAs())
	}
	if cert, err := x509.ParseCertificate(l.member.PeerReport(ctx, raftfsm.Member{Record: m}).GetCertificate()); err == nil {
		trusted = append(trusted, cert)
	}
	return trusted
}

// connTo returns the cached connection to addr. If the address has changed, it replaces and closes
// the old connection.
func (l *Leader) connTo(addr string) (*grpc.ClientConn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addr == addr {
		if l.conn.GetState() == connectivity.TransientFailure { // the member may be back already
			l.conn.ResetConnectBackoff()
		}
		return l.conn, nil
	}
	conn, err := l.dial(addr, func() *storagepb.MemberRecord {
		leader, _ := l.member.Leader()
		return leader
	})
	if err != nil {
		return nil, err
	}
	if l.conn != nil {
		_ = l.conn.Close() // this fails requests to the earlier metasrv leader
	}
	l.addr, l.conn = addr, conn
	return conn, nil
}

// dial returns a new connection to the gRPC port at addr. owner returns the member behind it.
func (l *Leader) dial(addr string, owner func() *storagepb.MemberRecord) (*grpc.ClientConn, error) {
	target, options := l.config.TLS.MemberDialOptions(addr, l.config.Dial, func(ctx context.Context) []*x509.Certificate {
		return l.trustedCerts(ctx, owner())
	})
	return grpc.NewClient(target, append(append(options, l.config.DialOptions...), grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(), // gRPC would ask DNS for a service config
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(respond.MaxMessageBytes)),
		// The backoff is short, so that CheckConn soon sees a repair.
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: reconnectDelay, Multiplier: 1, MaxDelay: reconnectDelay}, MinConnectTimeout: connectTimeout}),
		// Use keepalives to detect a crashed leader host. Otherwise requests could hang, because
		// clients may set no deadline.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))...)
}

// CheckConn returns the metasrv leader and the reason if this member can't connect to it. It knows
// of a failure only after a call was forwarded to that leader.
func (l *Leader) CheckConn() (unreachable *metasrvpb.Member, reason string) {
	leader := l.member.RemoteLeader()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil || l.conn.GetState() != connectivity.TransientFailure {
		return nil, ""
	}
	if l.addr != leader.GetGrpcAddr() {
		_ = l.conn.Close() // stop dialling an earlier metasrv leader
		l.addr, l.conn = "", nil
		return nil, ""
	}
	// In this state a call fails at once, with the error of the last attempt to connect. The call
	// also keeps gRPC's idle timeout from ending the attempts.
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	if _, err := healthpb.NewHealthClient(l.conn).Check(ctx, &healthpb.HealthCheckRequest{}); status.Code(err) == codes.Unavailable {
		return leader, status.Convert(err).Message()
	}
	return nil, ""
}

// Close closes the connection to the metasrv leader.
func (l *Leader) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		return nil
	}
	return l.conn.Close()
}
