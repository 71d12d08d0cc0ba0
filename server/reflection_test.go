package server

import (
	"slices"
	"testing"

	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Tools that list the services must be able to describe each of them, and must find all the files
// for that.
func TestReflectionDescribesWhatItLists(t *testing.T) {
	m := startMember(t)
	stream, err := reflectionpb.NewServerReflectionClient(m.conn).ServerReflectionInfo(timeout(t))
	if err != nil {
		t.Fatal(err)
	}
	ask := func(request *reflectionpb.ServerReflectionRequest) *reflectionpb.ServerReflectionResponse {
		if err := stream.Send(request); err != nil {
			t.Fatal(err)
		}
		response, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return response
	}
	var names []string
	list := ask(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	methods := map[string][]string{}
	for _, s := range list.GetListServicesResponse().GetService() {
		names = append(names, s.GetName())
		files := ask(&reflectionpb.ServerReflectionRequest{
			MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: s.GetName()},
		})
		if e := files.GetErrorResponse(); e != nil {
			t.Errorf("%s is listed, but not described: %s", s.GetName(), e.GetErrorMessage())
		}
		for _, encoded := range files.GetFileDescriptorResponse().GetFileDescriptorProto() {
			file := &descriptorpb.FileDescriptorProto{}
			if err := proto.Unmarshal(encoded, file); err != nil {
				t.Fatal(err)
			}
			for _, described := range file.GetService() {
				for _, method := range described.GetMethod() {
					name := file.GetPackage() + "." + described.GetName()
					methods[name] = append(methods[name], method.GetName()+" "+method.GetInputType())
				}
			}
		}
	}
	for _, name := range names {
		if len(methods[name]) == 0 {
			t.Errorf("%s is described without methods", name)
		}
	}
	if got, want := methods["greptime.v1.meta.Lock"], []string{"Lock .greptime.v1.meta.LockRequest", "Unlock .greptime.v1.meta.UnlockRequest"}; !slices.Equal(got, want) {
		t.Errorf("the early Lock service has the methods %q, want %q", got, want)
	}
}
