// Package tracingtest provides an OTLP collector for tests, which receives the spans of child
// processes.
package tracingtest

import (
	"context"
	"encoding/hex"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// traceWaitTimeout is the longest wait for a trace.
const traceWaitTimeout = 60 * time.Second

// Collector receives spans over OTLP.
type Collector struct {
	collectorpb.UnimplementedTraceServiceServer
	t  *testing.T
	mu sync.Mutex
	// spans maps span ids to the received spans.
	spans map[string]*Span
	// text accumulates all received export requests in protobuf text format.
	text strings.Builder
}

// Span is a received span with the process that has sent it.
type Span struct {
	*tracepb.Span
	// Process is the sender's service name, followed by its instance id if set.
	Process string
}

// Start starts a collector for the given protocol, "grpc" or "http/protobuf". It sets the OTEL_*
// variables, so that child processes started later export to it.
func Start(t *testing.T, protocol string) *Collector {
	t.Helper()
	c := &Collector{t: t, spans: map[string]*Span{}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if protocol == "grpc" {
		g := grpc.NewServer()
		collectorpb.RegisterTraceServiceServer(g, c)
		go func() { _ = g.Serve(l) }()
		t.Cleanup(g.Stop)
	} else {
		mux := http.NewServeMux()
		mux.HandleFunc("POST /v1/traces", c.serveHTTP)
		h := &http.Server{Handler: mux, ReadHeaderTimeout: traceWaitTimeout}
		go func() { _ = h.Serve(l) }()
		t.Cleanup(func() { _ = h.Close() })
	}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+l.Addr().String())
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "50")
	t.Cleanup(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, s := range c.spans {
			if t.Failed() {
				t.Logf("trace %x has span %x of %s: %s, below %x", s.TraceId, s.SpanId, s.Process, s.Name, s.ParentSpanId)
			}
		}
	})
	return c
}

func (c *Collector) serveHTTP(w http.ResponseWriter, r *http.Request) {
	request := &collectorpb.ExportTraceServiceRequest{}
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = proto.Unmarshal(body, request)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = c.Export(r.Context(), request) // the empty body is an empty response
}

// Export implements the gRPC service of a collector.
func (c *Collector) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text.WriteString(prototext.Format(r))
	for _, from := range r.ResourceSpans {
		process := attribute(from.Resource.Attributes, "service.name") + " " + attribute(from.Resource.Attributes, "service.instance.id")
		for _, scope := range from.ScopeSpans {
			for _, s := range scope.Spans {
				c.spans[string(s.SpanId)] = &Span{s, strings.TrimSpace(process)}
			}
		}
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

func attribute(all []*commonpb.KeyValue, key string) string {
	for _, a := range all {
		if a.Key == key {
			return a.Value.GetStringValue()
		}
	}
	return ""
}

// Text returns all received export requests in protobuf text format.
func (c *Collector) Text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.String()
}

// AwaitTrace calls send, and waits until a single trace contains all the given paths. A path is a
// chain of spans from the root downwards, each written like "metasrv m1: raft.propose". root
// identifies the root span.
//
// AwaitTrace calls send again every 5 seconds, because spans may be lost on a busy machine.
func (c *Collector) AwaitTrace(send func(), root func(*Span) bool, paths ...[]string) {
	c.t.Helper()
	send()
	sent, deadline := time.Now(), time.Now().Add(traceWaitTimeout)
	for !c.hasPaths(root, paths) {
		switch now := time.Now(); {
		case now.After(deadline):
			var text strings.Builder
			for _, way := range paths {
				text.WriteString("\n\n" + strings.Join(way, "\n"))
			}
			c.t.Fatalf("not within %s: a trace has%s", traceWaitTimeout, text.String())
		case now.Sub(sent) > 5*time.Second:
			send()
			sent = time.Now()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// hasPaths reports whether a single trace contains all the given span paths.
func (c *Collector) hasPaths(root func(*Span) bool, paths [][]string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := map[string]map[string]bool{} // the paths of each trace
	for _, s := range c.spans {
		id := hex.EncodeToString(s.TraceId)
		if found[id] == nil {
			found[id] = map[string]bool{}
		}
		found[id][strings.Join(c.pathTo(s, root), "\n")] = true
	}
	for _, of := range found {
		if !slices.ContainsFunc(paths, func(way []string) bool { return !of[strings.Join(way, "\n")] }) {
			return true
		}
	}
	return false
}

// pathTo returns the path from the root of a trace to a span, or nil if a span on it is missing.
// c.mu is held.
func (c *Collector) pathTo(s *Span, root func(*Span) bool) (way []string) {
	for trace := string(s.TraceId); s != nil && string(s.TraceId) == trace; s = c.spans[string(s.ParentSpanId)] {
		way = append(way, s.Process+": "+s.Name)
		if root(s) {
			slices.Reverse(way)
			return way
		}
	}
	return nil
}

// IsRoot reports whether a span has no parent.
func IsRoot(s *Span) bool { return len(s.ParentSpanId) == 0 }
