package gateway

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// recorder keeps the last request as JSON without spaces, followed by the reason in its metadata.
type recorder struct {
	grpc.ClientConnInterface
	call string
}

func (r *recorder) Invoke(ctx context.Context, _ string, request, _ any, _ ...grpc.CallOption) error {
	text, err := protojson.Marshal(request.(proto.Message))
	md, _ := metadata.FromOutgoingContext(ctx)
	r.call = strings.ReplaceAll(string(text), " ", "") + strings.Join(md[rpcspec.ReasonKey], ",")
	return err
}

func TestShortBodies(t *testing.T) {
	conn := &recorder{}
	api := New(conn, admit.NewCPULimiter(1))
	for _, tt := range []struct{ request, want string }{
		{`POST /v1/regions/1/0/migrate {"toNodeId": 2, "reason": "x"}`, `{"reason":"x","migrateRegion":{"regionId":"4294967296","toNodeId":"2"}}`},
		{`POST /v1/regions/1/0/split {"at": [{"stringValue": "m"}]}`, `{"splitRegion":{"regionId":"4294967296","at":[{"stringValue":"m"}]}}`},
		{`POST /v1/regions/1/0/merge {"otherRegionId": "1/1"}`, `{"mergeRegions":{"regionId":"4294967296","otherRegionId":"4294967297"}}`},
		{`DELETE /v1/nodes/1?force {"acceptDataLoss": true}`, `{"removeNode":{"nodeId":"1","force":true,"acceptDataLoss":true}}`},
		{`DELETE /v1/nodes/1?removeNode.force=true`, `{"removeNode":{"nodeId":"1","force":true}}`},
		{`POST /v1/nodes/1/undrain {"reason": "fixed"}`, `{"nodeId":"1"}fixed`},
		{`DELETE /v1/maintenance?reason=done`, `{"endMaintenance":{}}done`},
		// These are refused.
		{`POST /v1/nodes/1/undrain?reason=a {"reason": "b"}`, ""},
		{`POST /v1/nodes/1/undrain {"reason": 1}`, ""},
		{`POST /v1/nodes/1/undrain {"reason": "` + strings.Repeat("x", maxReasonBytes+1) + `"}`, ""},
		{`POST /v1/maintenance ["reason"]`, ""},
		{`GET /v1/nodes?reason=a`, ""},
	} {
		conn.call = ""
		parts, w := append(strings.SplitN(tt.request, " ", 3), ""), httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest(parts[0], parts[1], strings.NewReader(parts[2])))
		if conn.call != tt.want || (w.Code == http.StatusBadRequest) != (tt.want == "") {
			t.Errorf("%.100s sends %s, want %s; the response is %s", tt.request, conn.call, tt.want, w.Body)
		}
	}
}
