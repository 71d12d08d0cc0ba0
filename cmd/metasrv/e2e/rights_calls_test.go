package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// listRPCs returns the full names of all RPCs that a member serves, by gRPC's reflection.
func (c *cluster) listRPCs() []string {
	c.t.Helper()
	stream, err := reflectionpb.NewServerReflectionClient(c.members[0].conn).ServerReflectionInfo(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	ask := func(req *reflectionpb.ServerReflectionRequest) *reflectionpb.ServerReflectionResponse {
		c.t.Helper()
		if err := stream.Send(req); err != nil {
			c.t.Fatal(err)
		}
		resp, err := stream.Recv()
		if err != nil {
			c.t.Fatal(err)
		}
		return resp
	}
	var rpcs []string
	services := ask(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	for _, s := range services.GetListServicesResponse().GetService() {
		resp := ask(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: s.GetName()}})
		for _, encoded := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
			file := &descriptorpb.FileDescriptorProto{}
			if err := proto.Unmarshal(encoded, file); err != nil {
				c.t.Fatal(err)
			}
			for _, service := range file.GetService() {
				name := file.GetPackage() + "." + service.GetName()
				for _, method := range service.GetMethod() {
					if name == s.GetName() {
						rpcs = append(rpcs, "/"+name+"/"+method.GetName())
					}
				}
			}
		}
	}
	if len(rpcs) < 80 {
		c.t.Fatalf("found only %d RPCs", len(rpcs))
	}
	return rpcs
}

const greptimePackage = "/greptime.v1.meta."

// callRPCs calls all RPCs of a member.
func (who caller) callRPCs(t *testing.T, addr string, rpcs []string) {
	t.Helper()
	secured := insecure.NewCredentials()
	if !who.files.IsZero() {
		secured = rpc.Client(certstest.Open(t, who.files))
	}
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(secured))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, method := range rpcs {
		native := method
		if name, early := strings.CutPrefix(method, greptimePackage); early {
			native = "/metasrv.v1." + name
		}
		code, message := who.call(t, conn, method)
		forwarded := native != method && who.token == "" && who.role != 0 && strings.Contains(message, "can't forward a certificate")
		refused := code == codes.Unauthenticated || code == codes.PermissionDenied || code == codes.Unavailable && who.token == "" && who.role == 0
		if err := who.checkResponse(native, refused, message); err != nil && !forwarded {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// call sends an empty request, and returns the error in the first response. A member that can't
// reach the metasrv leader doesn't know which tokens are unknown, so call asks it again.
func (who caller) call(t *testing.T, conn *grpc.ClientConn, method string) (code codes.Code, message string) {
	t.Helper()
	eventually(t, method+" is answered", func() bool {
		code, message = who.callOnce(t, conn, method)
		return !strings.Contains(message, notReady)
	})
	return code, message
}

// notReady is a part of the response of a member that can't check a token now.
const notReady = "does not know the token"

func (who caller) callOnce(t *testing.T, conn *grpc.ClientConn, method string) (codes.Code, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(who.with(t.Context()), waitLimit)
	defer cancel()
	var request proto.Message = &emptypb.Empty{}
	if method == metasrvpb.Maintenance_TransferLeadership_FullMethodName {
		request = &metasrvpb.TransferLeadershipRequest{Id: "nobody"} // without an id, each transfer would succeed
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err == nil {
		_ = stream.SendMsg(request) // RecvMsg returns the error
		_ = stream.CloseSend()
		response := &emptypb.Empty{}
		if err = stream.RecvMsg(response); err == nil {
			return greptimeError(response.ProtoReflect().GetUnknown())
		}
	}
	return status.Code(err), err.Error()
}

// greptimeError returns the error in the header of a response. Only the GreptimeDB protocol has
// errors there.
func greptimeError(response []byte) (codes.Code, string) {
	number, kind, n := protowire.ConsumeTag(response)
	if n < 0 || number != 1 || kind != protowire.BytesType {
		return codes.OK, ""
	}
	encoded, _ := protowire.ConsumeBytes(response[n:])
	header := &metasrvpb.ResponseHeader{}
	if proto.Unmarshal(encoded, header) != nil {
		return codes.OK, ""
	}
	return codes.Code(header.GetError().GetCode()), header.GetError().GetErrMsg()
}

// callPaths calls the HTTP paths of a member and of its profiler.
func (who caller) callPaths(t *testing.T, web, profiler string) {
	t.Helper()
	transport, scheme := &http.Transport{DisableKeepAlives: true}, "http://"
	if !who.files.IsZero() {
		transport.TLSClientConfig, scheme = certstest.Open(t, who.files).Client(""), "https://"
	}
	for _, method := range auth.Methods() {
		path, is := strings.CutPrefix(method, "GET ")
		if !is {
			continue
		}
		addr := web
		if strings.HasPrefix(path, "/debug/") {
			addr = profiler
		}
		var code int
		var message string
		eventually(t, method+" is answered", func() bool {
			code, message = who.get(t, transport, scheme+addr+path)
			return !strings.Contains(message, notReady)
		})
		// A health check that fails is a response, too.
		refused := code != http.StatusOK && !strings.Contains(message, "check failed")
		if err := who.checkResponse(method, refused, message); err != nil {
			t.Errorf("%d: %v", code, err)
		}
	}
}

// get returns the status and the body of a response, or 0 and the error.
func (who caller) get(t *testing.T, transport *http.Transport, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	if who.token != "" {
		req.Header.Set("Authorization", "Bearer "+who.token)
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Error(err)
	}
	return resp.StatusCode, string(body)
}

// callRaft sends the requests of the peer protocol. Only members may ask.
func (who caller) callRaft(t *testing.T, addr string) {
	t.Helper()
	peers := peernet.NewClient(func(ctx context.Context, addr string) (net.Conn, error) {
		dial := peernet.TCP{}.Dial
		if !who.files.IsZero() {
			dial = certs.Dialer{Store: certstest.Open(t, who.files), Dial: dial}.DialContext
		}
		conn, err := dial(ctx, addr)
		if err == nil {
			_, err = conn.Write([]byte{'P'}) // the peer protocol
		}
		return conn, err
	}, waitLimit)
	defer peers.Close()
	questions := (&peerpb.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("request").Fields()
	for i := range questions.Len() {
		request := &peerpb.Request{}
		request.ProtoReflect().Mutable(questions.Get(i))
		_, err := peers.Call(t.Context(), addr, request)
		if refused := err != nil && peernet.IsTLSError(err); refused == who.member {
			t.Errorf("%s: %v", questions.Get(i).Name(), err)
		}
		if !who.member {
			return // the connection was refused, not the request
		}
	}
}
