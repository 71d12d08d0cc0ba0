package server

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
)

// Limits has what clients of the gRPC port may use. 0 means no limit, except for StreamsPerCaller.
// Heartbeats, health checks and renewals of locks are always served.
type Limits struct {
	// Connections is the number of connections of all clients, and ConnectionsPerClient the number
	// of connections from one IP address.
	Connections, ConnectionsPerClient int
	// ConcurrentStreams is the number of requests and streams at a time on one connection. Further
	// ones wait at the client. A changed limit applies to new connections.
	ConcurrentStreams uint32
	// RequestsInflight is the number of requests that a member handles at a time. Streams is the
	// number of watches and other streams.
	RequestsInflight, Streams int
	// StreamsPerCaller is the number of watches and other streams of one caller. 0 means five
	// sixths of Streams.
	StreamsPerCaller int
	// RequestMemory is the size in bytes of the large requests that a member receives and
	// handles at a time. Further ones wait at the client.
	RequestMemory uint64
	// RequestRate is the number of requests a second of one caller. A caller is the owner of a
	// token or a certificate, or an IP address if callers are not checked.
	RequestRate int
}

// DefaultLimits returns limits that are more than ten times what large clusters need. Behind a
// proxy, all clients have the same IP address. So the connections from one address have no limit,
// and one caller may have most of the streams, but not all.
func DefaultLimits() Limits {
	return Limits{
		Connections: 10_000, ConcurrentStreams: 10_000, RequestsInflight: 10_000,
		Streams: 60_000, RequestMemory: 32 << 20,
	}
}

// streamsPerCaller returns the number of streams that one caller may have. 0 means no limit.
func (l *Limits) streamsPerCaller() int {
	return cmp.Or(l.StreamsPerCaller, l.Streams-l.Streams/6)
}

func (l *Limits) validate() error {
	for flag, value := range map[string]int{
		"max-connections": l.Connections, "max-connections-per-client": l.ConnectionsPerClient,
		"max-requests-inflight": l.RequestsInflight, "max-streams": l.Streams, "max-streams-per-caller": l.StreamsPerCaller,
		"max-request-rate": l.RequestRate,
	} {
		if value < 0 {
			zero := "no limit"
			if flag == "max-streams-per-caller" {
				zero = "five sixths of --max-streams"
			}
			return wrong(flag, "is %d, but must not be negative; 0 means %s", value, zero)
		}
	}
	if bytes := l.RequestMemory; bytes != 0 && (bytes < metasrv.MaxRequestBytes || bytes > math.MaxInt64) {
		return wrong("max-request-memory", "is %d, but must be at least %d, the size of the largest request; 0 means no limit",
			bytes, metasrv.MaxRequestBytes)
	}
	return nil
}

// limiter refuses requests that are too many.
type limiter struct {
	limits            atomic.Pointer[Limits]
	callers           *callers
	inflight, streams atomic.Int64
	lingering         lingering
	// memory is for the encoded requests, and decoded for their weight.
	memory, decoded requestMemory
	shares          shares
	rates           rates
	refused         *prometheus.CounterVec
}

func newLimiter(l Limits, c *callers, r prometheus.Registerer) *limiter {
	m := &limiter{callers: c, refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metasrv_grpc_refused_total",
		Help: "Requests and connections that were refused because of a limit, by the flag that sets the limit.",
	}, []string{"limit"})}
	m.memory.patience, m.decoded.patience = memoryPatience, memoryPatience
	m.lingering.least.Store(int64(DefaultLimits().Streams))
	m.set(l)
	c.dropped = func() { m.refused.WithLabelValues("max-connections").Inc() }
	r.MustRegister(m.refused, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "metasrv_grpc_connections", Help: "Open connections of clients.",
	}, func() float64 { return float64(c.count()) }))
	return m
}

// set changes the limits. It ends no connections, streams and requests that are there.
func (l *limiter) set(limits Limits) {
	l.limits.Store(&limits)
	l.memory.set(limits.RequestMemory)
	l.decoded.set(limits.RequestMemory)
	l.callers.mu.Lock()
	defer l.callers.mu.Unlock()
	l.callers.limits = limits
}

// begin admits a request or a stream. The caller must call end when it is done. begin returns
// ErrOverloaded if a limit is reached.
func (l *limiter) begin(ctx context.Context, method string, stream bool) (end func(), err error) {
	if l == nil {
		return func() {}, nil
	}
	spec := rpcspec.Of(method)
	if spec.IsExempt() {
		if !stream {
			return func() {}, nil
		}
		count, err := l.linger(ctx)
		return func() { count.Add(-1) }, err
	}
	if flag, err := l.callers.admit(ctx); err != nil && !spec.IsDiagnostic() {
		l.refused.WithLabelValues(flag).Inc()
		return nil, err
	}
	limits := l.limits.Load()
	count, most, flag, what := &l.inflight, limits.RequestsInflight, "max-requests-inflight", "requests"
	switch {
	case stream:
		count, most, flag, what = &l.streams, limits.Streams, "max-streams", "streams"
	case spec.IsBlocking():
		return func() {}, nil
	}
	if n := count.Add(1); most > 0 && n > int64(most) {
		count.Add(-1)
		l.refused.WithLabelValues(flag).Inc()
		return nil, metasrv.ErrOverloaded.With("this member handles %d %s already, which is the limit (--%s): try again later", most, what, flag)
	}
	return func() { count.Add(-1) }, nil
}

// pace returns ErrOverloaded if a caller sends too many requests a second.
func (l *limiter) pace(ctx context.Context, method string, who auth.Caller) error {
	if l == nil || rpcspec.Of(method).IsExempt() {
		return nil
	}
	most := l.limits.Load().RequestRate
	if most == 0 {
		return nil
	}
	name := nameOf(ctx, who)
	if l.rates.allow(name, most, time.Now()) {
		return nil
	}
	l.refused.WithLabelValues("max-request-rate").Inc()
	return metasrv.ErrOverloaded.With("%s sends more than %d requests a second, which is the limit (--max-request-rate): try again later", name, most)
}

// join counts a stream of a caller that may call the method. The caller must call leave when the
// stream ends. join returns ErrOverloaded if the caller has too many streams. A heartbeat stream
// protects its connection from being closed for other connections.
func (l *limiter) join(ctx context.Context, method string, who auth.Caller) (leave func(), err error) {
	if l != nil && rpcspec.Of(method).IsHeartbeat() {
		l.callers.keep(ctx)
	}
	if l == nil || rpcspec.Of(method).IsExempt() {
		return func() {}, nil
	}
	name, most := nameOf(ctx, who), l.limits.Load().streamsPerCaller()
	if l.shares.add(name, most) {
		return func() { l.shares.remove(name) }, nil
	}
	l.refused.WithLabelValues("max-streams-per-caller").Inc()
	return nil, metasrv.ErrOverloaded.With("%s has %d streams at this member already, which is the limit (--max-streams-per-caller): end some, or try again later",
		name, most)
}

// nameOf returns the name of a caller, or its IP address if callers are not checked.
func nameOf(ctx context.Context, who auth.Caller) string {
	if who.Name != "" {
		return who.Name
	}
	return clientOf(ctx).String()
}

// clientOf returns the IP address of a caller.
func clientOf(ctx context.Context) netip.Addr {
	p, _ := peer.FromContext(ctx)
	if p == nil {
		return netip.Addr{}
	}
	return ipOf(p.Addr)
}

func ipOf(a net.Addr) netip.Addr {
	if tcp, is := a.(*net.TCPAddr); is {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// rates has the rate of each caller. A caller who was silent for a minute or two is forgotten.
type rates struct {
	mu              sync.Mutex
	recent, earlier map[string]*rate.Limiter
	turned          time.Time
}

// ratesKept is how long the rate of a silent caller is kept at least.
const ratesKept = time.Minute

// allow reports whether a caller may send a request now. In a burst, it may send the requests of
// one second at once.
func (r *rates) allow(name string, most int, now time.Time) bool {
	r.mu.Lock()
	if r.recent == nil || now.Sub(r.turned) > ratesKept {
		r.earlier, r.recent, r.turned = r.recent, map[string]*rate.Limiter{}, now
	}
	one := r.recent[name]
	if one == nil {
		if one = r.earlier[name]; one == nil {
			one = rate.NewLimiter(rate.Limit(most), most)
		}
		r.recent[name] = one
	}
	r.mu.Unlock()
	if one.Burst() != most { // the limit has changed
		one.SetLimitAt(now, rate.Limit(most))
		one.SetBurstAt(now, most)
	}
	return one.AllowN(now, 1)
}

// shares has the number of open streams of each caller that has any.
type shares struct {
	mu   sync.Mutex
	open map[string]int
}

// add counts a stream, unless the caller has most streams already. 0 means no limit.
func (s *shares) add(name string, most int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if most > 0 && s.open[name] >= most {
		return false
	}
	if s.open == nil {
		s.open = map[string]int{}
	}
	s.open[name]++
	return true
}

func (s *shares) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[name]--; s.open[name] == 0 {
		delete(s.open, name)
	}
}
