package server

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A subject must exist. A new metasrv leader has no history of it.
func TestGetLoad(t *testing.T) {
	m := startLeader(t)
	m.createTable(t, "t", m.addDatanode(t, 1))
	for _, test := range []struct {
		name   string
		req    *metasrvpb.GetLoadRequest
		code   codes.Code
		reason string
	}{
		{"node", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: 1}}, codes.OK, ""},
		{"region", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: 1024<<32 | 2}}, codes.OK, ""},
		{"table", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_TableName{TableName: tableName("t")}}, codes.OK, ""},
		{"no node", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: 9}}, codes.NotFound, "NODE_NOT_FOUND"},
		{"no region", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_RegionId{RegionId: 1024<<32 | 3}}, codes.NotFound, "REGION_NOT_FOUND"},
		{"no table", &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_TableName{TableName: tableName("u")}}, codes.NotFound, "TABLE_NOT_FOUND"},
		{"nothing", &metasrvpb.GetLoadRequest{}, codes.InvalidArgument, "INVALID_ARGUMENT"},
		{
			"a range that ends before it begins",
			&metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: 1}, FromMs: proto.Int64(2), UntilMs: proto.Int64(1)},
			codes.InvalidArgument, "INVALID_ARGUMENT",
		},
	} {
		resp, err := m.cluster().GetLoad(timeout(t), test.req)
		if got := refusalOf(err); got.Code != test.code || got.Reason != test.reason {
			t.Errorf("%s: %v, want %s %s", test.name, err, test.code, test.reason)
		}
		if resp.GetPresent() != nil || len(resp.GetForecasts()) > 0 {
			t.Errorf("%s: a new metasrv leader has a history: %v", test.name, resp)
		}
	}
}
