package transfer

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
)

// sampleLifetime is how long the calls of a connection share one sample.
const sampleLifetime = 20 * time.Millisecond

// counters has the state of a TCP socket.
type counters struct {
	// acked counts the bytes that the peer has acknowledged, and queued the other written bytes.
	acked, queued uint64
	received      uint64
	// packets counts the delivered packets. Unlike acked, it rises while a lost one is missing.
	packets uint32
}

// simulatedAddr is the local address of a connection that has no socket, but has its counters.
type simulatedAddr interface {
	Counters() (acked, queued, received uint64)
}

// conn is a connection to one peer.
type conn struct {
	// calls counts the open calls. responses counts the unary calls whose response is arriving.
	calls, responses atomic.Int64

	mu            sync.Mutex
	local, remote net.Addr
	latest        counters
	known         bool
	sampledAt     time.Time
}

func (c *conn) setSocket(local, remote net.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.local = local
	c.remote = remote
}

// sample returns the counters of the socket, if they are known. c may be nil.
func (c *conn) sample() (_ counters, known bool) {
	if c == nil {
		return counters{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.sampledAt) >= sampleLifetime {
		c.sampledAt = time.Now()
		c.latest, c.known = readCounters(c.local, c.remote)
	}
	return c.latest, c.known
}

func readCounters(local, remote net.Addr) (c counters, known bool) {
	if simulated, ok := local.(simulatedAddr); ok {
		c.acked, c.queued, c.received = simulated.Counters()
		return c, true
	}
	from, _ := local.(*net.TCPAddr)
	to, _ := remote.(*net.TCPAddr)
	if from == nil || to == nil {
		return c, false
	}
	return readSocket(from, to)
}

// DialOption lets Meters follow the calls of a gRPC connection. Each connection needs its own.
func DialOption() grpc.DialOption { return grpc.WithStatsHandler(&handler{}) }

// handler is the stats.Handler of a connection.
type handler struct{ conn conn }

// The states of a call.
const (
	waiting = iota
	responding
	ended
)

// call is one attempt of an RPC.
type call struct {
	context.Context
	// meter is nil if nobody follows the call.
	meter *Meter
	unary bool
	state atomic.Int32
}

// Value returns the call for the key of a *handler.
func (c *call) Value(key any) any {
	if _, ok := key.(*handler); ok {
		return c
	}
	return c.Context.Value(key)
}

func (h *handler) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (h *handler) HandleConn(context.Context, stats.ConnStats)                       {}

func (h *handler) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	return &call{Context: ctx, meter: MeterOf(ctx)}
}

func (h *handler) HandleRPC(ctx context.Context, event stats.RPCStats) {
	c, ok := ctx.Value(h).(*call)
	if !ok {
		return
	}
	switch event := event.(type) {
	case *stats.Begin:
		h.conn.calls.Add(1)
		c.unary = !event.IsClientStream && !event.IsServerStream
		if c.meter != nil && !c.unary && !c.meter.Streams {
			c.meter = nil
		}
		if c.meter != nil {
			c.meter.awaitResponse()
		}
	case *stats.OutHeader:
		h.conn.setSocket(event.LocalAddr, event.RemoteAddr)
		if c.meter != nil {
			c.meter.begin(&h.conn, 0)
		}
	case *stats.OutPayload:
		if c.meter != nil {
			c.meter.send(&h.conn, event.WireLength)
		}
	case *stats.InHeader:
		if c.unary {
			h.noteHeader(c, event.Header)
		}
	case *stats.End:
		h.conn.calls.Add(-1)
		if c.state.Swap(ended) == responding {
			h.conn.responses.Add(-1)
		}
		if c.meter != nil {
			c.meter.Leave()
		}
	}
}

// noteHeader handles the header of a unary call, which usually comes with the response.
func (h *handler) noteHeader(c *call, header metadata.MD) {
	_, working := header[workingHeader]
	if !working && c.state.CompareAndSwap(waiting, responding) {
		h.conn.responses.Add(1)
	}
	if c.meter != nil {
		c.meter.working.Store(working)
		c.meter.responded.Store(!working)
	}
}

// workingHeader is the key that ReportWorking sends.
const workingHeader = "metasrv-working"

// ReportWorking tells the caller of a unary gRPC handler that the response will take long. The
// caller's Attempt then lasts until the end of its call.
func ReportWorking(ctx context.Context) {
	_ = grpc.SendHeader(ctx, metadata.Pairs(workingHeader, "1")) // it fails if the call has ended
}

// TraceHTTP lets the Meter of ctx follow HTTP/1 requests whose bodies have the given size.
func TraceHTTP(ctx context.Context, bodyBytes int) context.Context {
	m := MeterOf(ctx)
	c := &conn{}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			c.setSocket(info.Conn.LocalAddr(), info.Conn.RemoteAddr())
			c.responses.Store(0)
			m.awaitResponse()
			m.send(c, bodyBytes)
		},
		GotFirstResponseByte: func() {
			c.responses.Store(1)
			m.responded.Store(true)
		},
	})
}
