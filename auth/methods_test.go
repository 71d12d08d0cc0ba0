package auth_test

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Admins may call every RPC of the protocol, and anonymous callers may call none.
func TestEveryRPCHasRoles(t *testing.T) {
	count := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("metasrv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				method := "/" + string(s.FullName()) + "/" + string(s.Methods().Get(j).Name())
				if count++; !auth.AllowedRoles(method).Has(auth.Admin) {
					t.Errorf("%s does not allow admins", method)
				}
				if auth.IsPublicMethod(method) {
					t.Errorf("%s is open to everybody", method)
				}
			}
		}
		return true
	})
	if count < 70 {
		t.Errorf("found only %d RPCs", count)
	}
}

func TestCheck(t *testing.T) {
	const tokens, drain, put, status = metasrvpb.Auth_CreateToken_FullMethodName, metasrvpb.Cluster_StartProcedure_FullMethodName,
		metasrvpb.Store_Put_FullMethodName, metasrvpb.Cluster_Status_FullMethodName
	allowed := map[metasrvpb.Role][]string{
		auth.Admin:    {tokens, drain, put, status},
		auth.Operator: {drain, put, status},
		auth.Frontend: {put, status},
		auth.Datanode: {put, status},
		auth.Reader:   {status},
		0:             {},
		77:            {},
	}
	for role, may := range allowed {
		for _, method := range []string{tokens, drain, put, status, "/metasrv.v1.Cluster/Unknown"} {
			err := auth.Caller{Name: "ann", Role: role}.CheckPermission(method)
			if want := strings.Contains(strings.Join(may, " "), method); want != (err == nil) || err != nil && !errors.Is(err, metasrv.ErrPermissionDenied) {
				t.Errorf("%s calls %s: %v, want allowed %t", auth.NameOf(role), method, err, want)
			}
		}
	}
	err := auth.Caller{Name: "ann", Role: auth.Reader}.CheckPermission(drain)
	if want := "ann (reader) may not call Cluster/StartProcedure, which needs the role admin or operator"; err.Error() != want {
		t.Errorf("says %q, want %q", err, want)
	}
}
