package rpcspec

import (
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestEveryRPCHasValidSpec(t *testing.T) {
	for _, method := range Methods() {
		if err := Of(method).Err; err != nil {
			t.Errorf("%s: %v", method, err)
		}
	}
	if n := len(Methods()); n < 90 {
		t.Errorf("found only %d methods", n)
	}
}

func TestInvalidSpecAllowsNoRole(t *testing.T) {
	put := metasrvpb.File_metasrv_v1_store_proto.Services().ByName("Store").Methods().ByName("Put")
	option := func(retry metasrvpb.MethodSpec_Retry, object string) *metasrvpb.MethodSpec {
		return &metasrvpb.MethodSpec{
			ServedBy: metasrvpb.MethodSpec_SERVED_BY_LEADER, Roles: metasrvpb.MethodSpec_ROLES_NODES,
			Audit: metasrvpb.MethodSpec_AUDIT_ALWAYS, Retry: retry, AuditObject: object,
		}
	}
	const retry = metasrvpb.MethodSpec_RETRY_IDEMPOTENT
	for _, test := range []struct {
		option *metasrvpb.MethodSpec
		want   string
	}{
		{nil, "must set"},
		{option(0, ""), "must set"},
		{option(metasrvpb.MethodSpec_RETRY_STREAM, ""), "only streams"},
		{option(retry, "{key"), "incomplete"},
		{option(retry, "{value?}"), "incomplete"},
		{option(retry, "{name}"), "has no field"},
		{option(retry, "{header}"), "is a message"},
	} {
		s := newSpec(put, test.option)
		if s.Err == nil || !strings.Contains(s.Err.Error(), test.want) || s.Roles != 0 || s.Public {
			t.Errorf("option %v: got %+v, want no roles and the error %q", test.option, s, test.want)
		}
	}
}

func TestOfDoesNotAllocate(t *testing.T) {
	for _, method := range []string{metasrvpb.Store_Put_FullMethodName, "/unknown"} {
		if n := testing.AllocsPerRun(10, func() { Of(method) }); n != 0 {
			t.Errorf("Of(%q) allocates %v times", method, n)
		}
	}
}
