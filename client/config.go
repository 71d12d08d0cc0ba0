package client

import (
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs"
)

// Defaults of Config.
const (
	DefaultCallTimeout    = 10 * time.Second
	DefaultAttemptTimeout = 3 * time.Second
	DefaultMinBackoff     = 25 * time.Millisecond
	DefaultMaxBackoff     = time.Second
	DefaultIdleTimeout    = time.Minute
)

// ReadFrom selects the members that a Client asks for linearizable reads. All members give the same
// responses. Some data is known only to the metasrv leader, such as the results of
// Cluster.ListNodes and Cluster.Stats. The client always reads such data from the metasrv leader.
type ReadFrom int

const (
	// ReadFromLeader asks the metasrv leader. It causes the least work for the cluster and, within
	// one location, the lowest latency.
	ReadFromLeader ReadFrom = iota
	// ReadFromAny spreads reads over the members round-robin. A follower first fetches a read index
	// from the metasrv leader, with one request for all pending reads.
	ReadFromAny
	// ReadFromNearest asks the first of Endpoints that responds, so list the nearest member first.
	// It applies to stale reads too. It suits clients that are far from the metasrv leader and get
	// large responses.
	ReadFromNearest
)

// TLSFiles holds the paths of PEM files. TrustedCA is the CA that signed the members' certificates.
// Cert and Key are the client's key pair, needed if the members require client certificates.
type TLSFiles = certs.Files

// Config configures a Client. Only Endpoints is required.
type Config struct {
	// Endpoints are the gRPC addresses of members, as host:port or http://host:port. They are tried
	// in this order. One reachable endpoint is enough, because the client learns the other members
	// from it. The client keeps working when the members named here are replaced.
	Endpoints []string
	// ReadFrom selects the members for linearizable reads. If a member can't respond, the client
	// asks another member. Default: ReadFromLeader.
	ReadFrom ReadFrom
	// Logger receives the log messages of the client, for example about broken heartbeat streams.
	// Default: no logging.
	Logger *slog.Logger
	// TLS holds the certificate files, which are reloaded when they change. A member's certificate
	// must be valid for its advertised address. Default: connections are plaintext.
	TLS TLSFiles
	// DialOptions are used for every connection. If DialOptions is set and TLS is not, DialOptions
	// must include the transport credentials.
	DialOptions []grpc.DialOption

	// Token authenticates the caller and is sent with each call. Alternatively, TokenFile is the
	// path of a token file, which is reloaded when it changes. Members that run without --auth
	// ignore the token. Default: none.
	Token, TokenFile string
	// AllowPlaintextToken permits sending the token to remote hosts without TLS, where
	// eavesdroppers can read it. By default, calls that would do so fail.
	AllowPlaintextToken bool

	// CallTimeout limits unary calls whose context has no deadline. Default 10 s. On Linux, a
	// large request or response goes on while its bytes flow.
	CallTimeout time.Duration
	// AttemptTimeout is the timeout of the first attempt of a call, which is also limited to half
	// of the call's time. After a timeout, the client asks another member and doubles the timeout,
	// so that slow calls succeed. Default 3 s. For a large request or response, it is the time
	// without progress. A large request that has arrived gets 8 s more for each MiB. An attempt
	// at a silent metasrv leader ends earlier if another member has become the leader.
	AttemptTimeout time.Duration
	// MinBackoff is the initial backoff after no member could serve a call. It grows by a quarter
	// with each retry. Jitter shortens each wait by up to half. Default 25 ms.
	MinBackoff time.Duration
	// MaxBackoff is the longest pause between two attempts, unless a member asks for a longer
	// pause. Default 1 s, or MinBackoff if that is longer.
	MaxBackoff time.Duration
	// IdleTimeout is how long a connection must be unused before the client may close it.
	// Connections to Endpoints and to current members stay open. Default 1 min.
	IdleTimeout time.Duration
}

// withDefaults returns a copy of c with normalized, deduplicated endpoints and with defaults
// applied.
func (c Config) withDefaults() Config {
	var endpoints []string
	for _, e := range c.Endpoints {
		if addr, err := ParseEndpoint(e); err == nil && !slices.Contains(endpoints, addr) {
			endpoints = append(endpoints, addr)
		}
	}
	c.Endpoints = endpoints
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.CallTimeout, DefaultCallTimeout},
		{&c.AttemptTimeout, DefaultAttemptTimeout},
		{&c.MinBackoff, DefaultMinBackoff},
		{&c.MaxBackoff, max(DefaultMaxBackoff, c.MinBackoff)},
		{&c.IdleTimeout, DefaultIdleTimeout},
	} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	return c
}

// Validate returns metasrv.ErrInvalidArgument with the name of the first invalid field. Zero
// durations are valid and mean the defaults.
func (c Config) Validate() error {
	if len(c.Endpoints) == 0 {
		return metasrv.InvalidArgument("Endpoints", "is empty, but must have the address of a member")
	}
	for _, e := range c.Endpoints {
		if _, err := ParseEndpoint(e); err != nil {
			return err
		}
	}
	if (c.TLS.Cert == "") != (c.TLS.Key == "") {
		return metasrv.InvalidArgument("TLS", "has only one of Cert and Key, but they are needed together")
	}
	if err := ValidateToken(c.Token); err != nil {
		return err
	}
	if c.Token != "" && c.TokenFile != "" {
		return metasrv.InvalidArgument("TokenFile", "is set beside Token, but only one of them can count")
	}
	if c.ReadFrom < ReadFromLeader || c.ReadFrom > ReadFromNearest {
		return metasrv.InvalidArgument("ReadFrom", "%d is not ReadFromLeader, ReadFromAny or ReadFromNearest", c.ReadFrom)
	}
	for _, d := range []struct {
		field string
		value time.Duration
	}{
		{"CallTimeout", c.CallTimeout},
		{"AttemptTimeout", c.AttemptTimeout},
		{"MinBackoff", c.MinBackoff},
		{"MaxBackoff", c.MaxBackoff},
		{"IdleTimeout", c.IdleTimeout},
	} {
		if d.value < 0 {
			return metasrv.InvalidArgument(d.field, "is %s, but must not be negative", d.value)
		}
	}
	if c.MaxBackoff != 0 && c.MaxBackoff < c.MinBackoff {
		return metasrv.InvalidArgument("MaxBackoff", "is %s, but must be at least MinBackoff %s", c.MaxBackoff, c.MinBackoff)
	}
	return nil
}
