package admit

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv/auth"
)

// callerName returns the key for per-caller limits: the caller's name, or its IP address if it is
// unauthenticated.
func callerName(ctx context.Context, caller auth.Caller) string {
	if caller.Name != "" {
		return caller.Name
	}
	return clientIP(ctx).String()
}

type clientIPKey struct{}

// WithClientIP returns a context whose call counts against the limits of the client at ip.
func WithClientIP(ctx context.Context, ip netip.Addr) context.Context {
	return context.WithValue(ctx, clientIPKey{}, ip)
}

// clientIP returns the IP address of a caller.
func clientIP(ctx context.Context) netip.Addr {
	if ip, ok := ctx.Value(clientIPKey{}).(netip.Addr); ok {
		return ip
	}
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

// rateLimiters holds a token bucket per caller. The bucket of an idle caller is dropped after one
// to two minutes.
type rateLimiters struct {
	mu                sync.Mutex
	current, previous map[string]*rate.Limiter
	rotatedAt         time.Time
}

// idleLimiterRetention is the minimum time for which an idle caller's token bucket is kept.
const idleLimiterRetention = time.Minute

// allow reports whether the named caller is within limit requests per second. The burst size equals
// limit.
func (r *rateLimiters) allow(name string, limit int, now time.Time) bool {
	r.mu.Lock()
	if r.current == nil || now.Sub(r.rotatedAt) > idleLimiterRetention {
		r.previous, r.current, r.rotatedAt = r.current, map[string]*rate.Limiter{}, now
	}
	one := r.current[name]
	if one == nil {
		if one = r.previous[name]; one == nil {
			one = rate.NewLimiter(rate.Limit(limit), limit)
		}
		r.current[name] = one
	}
	r.mu.Unlock()
	if one.Burst() != limit { // the limit has changed
		one.SetLimitAt(now, rate.Limit(limit))
		one.SetBurstAt(now, limit)
	}
	return one.AllowN(now, 1)
}

// streamCounts counts the open streams per caller.
type streamCounts struct {
	mu       sync.Mutex
	byCaller map[string]int
}

// tryAdd increments the named caller's stream count. It returns false if the count is already at
// limit. A limit of 0 means unlimited.
func (s *streamCounts) tryAdd(name string, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit > 0 && s.byCaller[name] >= limit {
		return false
	}
	if s.byCaller == nil {
		s.byCaller = map[string]int{}
	}
	s.byCaller[name]++
	return true
}

func (s *streamCounts) remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byCaller[name]--; s.byCaller[name] == 0 {
		delete(s.byCaller, name)
	}
}
