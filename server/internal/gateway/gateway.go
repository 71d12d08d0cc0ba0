// Package gateway serves metasrv.v1 as HTTP/JSON, with the runtime of grpc-gateway. The routes come
// from the option of each RPC. The gateway enforces no roles: it calls a gRPC connection.
package gateway

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/internal/semaphore"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// "make proto" writes the OpenAPI documents.
var (
	//go:embed openapi_v1.json
	openAPI []byte
	//go:embed openapi.json
	legacyOpenAPI []byte

	documents = map[string][]byte{"/v1/openapi.json": openAPI, "/openapi.json": legacyOpenAPI}
)

const (
	// writeTimeout limits how long a client may take to read each writePartBytes of a response, or
	// a line of a stream.
	writeTimeout   = 30 * time.Second
	writePartBytes = 4 << 20
	// maxBodyBytes limits a request as JSON, and maxResponseBytes limits a response as protobuf.
	maxBodyBytes, maxResponseBytes = 4 << 20, 8 << 20
)

type gateway struct {
	conn   grpc.ClientConnInterface
	budget *semaphore.Semaphore
	cpu    *admit.CPULimiter
}

// endpoint is a route with the fields of its request.
type endpoint struct {
	rpcspec.Route
	fields rpcspec.RouteFields
}

// New returns the handler of /v1/ and /openapi.json. Large messages are converted within the limit
// of cpu.
func New(conn grpc.ClientConnInterface, cpu *admit.CPULimiter) http.Handler {
	g := &gateway{conn: conn, cpu: cpu, budget: newBudget()}
	mux := runtime.NewServeMux(runtime.WithRoutingErrorHandler(writeRoutingError), runtime.WithDisablePathLengthFallback(),
		runtime.WithUnescapingMode(runtime.UnescapingModeAllExceptSlash))
	handle := func(verb, path string, handler runtime.HandlerFunc) {
		if err := mux.HandlePath(verb, path, handler); err != nil {
			panic(err) // the routes are constant
		}
	}
	for path, document := range documents {
		handle(http.MethodGet, path, func(w http.ResponseWriter, _ *http.Request, _ map[string]string) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(document) // fails only if the client has disconnected
		})
	}
	for _, method := range rpcspec.Methods() {
		for _, route := range rpcspec.Of(method).Routes {
			e := endpoint{route, route.Fields(rpcspec.Of(method).Descriptor.Input(), rpcspec.Of(method).Audit)}
			handle(route.Verb, route.Path, func(w http.ResponseWriter, r *http.Request, params map[string]string) {
				if err := g.serve(w, r, method, e, params); err != nil {
					WriteError(w, err)
				}
			})
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m := regionPath.FindStringSubmatch(r.URL.Path); m != nil {
			r = r.Clone(r.Context())
			r.URL.RawPath = m[1] + "%2F" + m[2]
		}
		mux.ServeHTTP(w, r)
	})
}

// regionPath matches a path with a region such as 1024/0, whose slash is part of the id.
var regionPath = regexp.MustCompile(`^(/v1/regions/\d+)/(\d+(?:/[a-z-]+)?)$`)

// serve handles one request. It returns an error only if it has written nothing.
func (g *gateway) serve(w http.ResponseWriter, r *http.Request, method string, route endpoint, params map[string]string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	for _, value := range r.Header.Values(access.AuthorizationKey) {
		if strings.ContainsFunc(value, func(c rune) bool { return c < ' ' || c > '~' }) {
			return metasrv.ErrUnauthenticated.With("the authorization header has characters that no token has")
		}
		ctx = metadata.AppendToOutgoingContext(ctx, access.AuthorizationKey, value)
	}
	rpc := rpcspec.Of(method).Descriptor
	request, memory := newMessage(rpc.Input()), &reservation{budget: g.budget}
	defer memory.shrink(0)
	var reason auditReason
	if err := g.readBody(ctx, r, route.fields, request, &reason, memory); err != nil {
		return err
	}
	if err := setParameters(request, &reason, route, params, r.URL); err != nil {
		return err
	}
	if err := g.setDefaultReviewer(ctx, request); err != nil {
		return err
	}
	ctx, err := reason.attach(ctx)
	if err != nil {
		return err
	}
	if rpc.IsStreamingServer() {
		memory.shrink(0)
		return g.serveStream(ctx, w, method, request)
	}
	var encoded emptypb.Empty // keeps the response undecoded, as unknown fields
	var text []byte
	err = g.conn.Invoke(ctx, method, request, &encoded, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	switch {
	case err == nil:
		text, err = g.toJSON(ctx, &encoded, rpc.Output(), memory)
	case !exceedsResponseLimit(err):
		return err
	}
	if err != nil && rpcspec.Of(method).Retry != metasrvpb.MethodSpec_RETRY_READ {
		return metasrv.ErrOutcomeUnknown.With("the request was executed, but its result is lost: %s", errorOf(err).Message)
	}
	if err == nil {
		_ = writeLine(w, "application/json", text) // fails only if the client has disconnected
	}
	return err
}

// serveStream writes a line {"result":…} for each message, and {"error":…} if the stream fails.
func (g *gateway) serveStream(ctx context.Context, w http.ResponseWriter, method string, request proto.Message) error {
	const contentType = "application/x-ndjson"
	stream, err := g.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.MaxCallRecvMsgSize(maxResponseBytes))
	if err != nil {
		return err
	}
	if err := errors.Join(stream.SendMsg(request), stream.CloseSend()); err != nil {
		return err
	}
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold lines back
	memory := &reservation{budget: g.budget, forStream: true}
	defer memory.shrink(0)
	for first := true; ; first = false {
		var encoded emptypb.Empty
		var text []byte
		if err = stream.RecvMsg(&encoded); err == nil {
			text, err = g.toJSON(ctx, &encoded, rpcspec.Of(method).Descriptor.Output(), memory)
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && first:
			return err
		case err != nil:
			_ = writeLine(w, contentType, []byte(`{"error":`), errorOf(err).encode(), []byte("}"))
			return nil
		case writeLine(w, contentType, []byte(`{"result":`), text, []byte("}")) != nil:
			return nil
		}
		memory.shrink(0)
	}
}

// toJSON converts an encoded message. The result stays reserved in memory.
func (g *gateway) toJSON(ctx context.Context, encoded *emptypb.Empty, kind protoreflect.MessageDescriptor, memory *reservation) ([]byte, error) {
	data, message := encoded.ProtoReflect().GetUnknown(), newMessage(kind)
	if err := memory.reserve(ctx, len(data)); err != nil {
		return nil, err
	}
	defer g.limitCPU(ctx, len(data))()
	if err := proto.Unmarshal(data, message); err != nil {
		return nil, err
	}
	text, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(message)
	if err != nil {
		return nil, err
	}
	var compact bytes.Buffer // protojson adds spaces that differ from build to build
	err = json.Compact(&compact, text)
	memory.shrink(len(data) + compact.Cap())
	return compact.Bytes(), err
}

// writeLine sends a line at once. It replaces the server's deadline, because locks and watches may
// wait for any time.
func writeLine(w http.ResponseWriter, contentType string, parts ...[]byte) error {
	control := http.NewResponseController(w)
	w.Header().Set("Content-Type", contentType)
	for _, part := range append(parts, []byte("\n")) {
		for chunk := range slices.Chunk(part, writePartBytes) {
			_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := w.Write(chunk); err != nil {
				return err
			}
		}
	}
	return control.Flush()
}

func newMessage(d protoreflect.MessageDescriptor) proto.Message {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // generated code registers all of its messages
	}
	return kind.New().Interface()
}
