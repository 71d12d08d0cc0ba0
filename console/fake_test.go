package console

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const markup = `<img src=x>`

// fakeAPI responds to each read with a large message, in which each text has markup.
type fakeAPI struct {
	grpc.ClientConnInterface
	// before, if set, runs before each call, and may fail it.
	before func(ctx context.Context, method string, isStale bool) error
	// empty leaves the lists and objects out.
	empty bool
	// health, if set, is added to the response of GetHealth.
	health *metasrvpb.GetHealthResponse
	// nodes, if set, replaces the nodes in the response of ListNodes.
	nodes []*metasrvpb.Node
}

func (f *fakeAPI) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	if f.before != nil {
		m := request.(proto.Message)
		if err := f.before(ctx, path.Base(method), proto.Equal(m, stale(m))); err != nil {
			return err
		}
	}
	m := reply.(proto.Message).ProtoReflect()
	if resp, ok := reply.(*metasrvpb.ListNodesResponse); ok && f.nodes != nil {
		resp.Nodes = f.nodes
	} else if !f.empty {
		fill(m, 1, request.(proto.Message))
	}
	if resp, ok := reply.(*metasrvpb.GetHealthResponse); ok {
		for _, p := range resp.Details[min(3, len(resp.Details)):] { // the first entries stay notices
			p.Severity = metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_DEGRADED
		}
		proto.Merge(resp, f.health)
	}
	header := &metasrvpb.ResponseHeader{Member: "m2", AgeMs: new(uint64(42_000))}
	m.Set(m.Descriptor().Fields().ByName("header"), protoreflect.ValueOfMessage(header.ProtoReflect()))
	return nil
}

// listLength returns the number of entries that a large cluster has in a field.
func listLength(field protoreflect.FieldDescriptor, request proto.Message) int {
	switch r := request.(type) {
	case *metasrvpb.GetTopLoadRequest:
		return cmp.Or(int(r.GetCount()), 10)
	case *metasrvpb.GetHeatMapRequest:
		if field.Name() == "rows" {
			return int(r.GetRows())
		}
	}
	return cmp.Or(map[protoreflect.FullName]int{
		"metasrv.v1.ListNodesResponse.nodes": 1000, "metasrv.v1.ListRegionsResponse.regions": 1000, "metasrv.v1.ListProceduresResponse.procedures": 2000,
		"metasrv.v1.ListTablesResponse.tables": pageSize, "metasrv.v1.ListDecisionsResponse.decisions": pageSize, "metasrv.v1.TableSchema.columns": 100,
		"metasrv.v1.ListEventsResponse.events": pageSize,
		"metasrv.v1.GetHealthResponse.details": 1000, "metasrv.v1.HeatMapRow.values": 168, "metasrv.v1.GetLoadResponse.intervals": 168,
		"metasrv.v1.GetBackupStatusResponse.backups": 1000, "metasrv.v1.SchedulerSettings.rules": 1000, "metasrv.v1.ListCallsResponse.calls": pageSize,
	}[field.FullName()], 3)
}

// fill sets all fields of m. Numbers differ from entry to entry, and each enum has its first value.
func fill(m protoreflect.Message, n int, request proto.Message) {
	set := func(field protoreflect.FieldDescriptor, v protoreflect.Value, n int) protoreflect.Value {
		switch zero := v.Interface().(type) {
		case protoreflect.Message:
			fill(zero, n, request)
			return v
		case string:
			if strings.HasSuffix(string(field.Name()), "name") {
				return protoreflect.ValueOf(markup)
			}
			return protoreflect.ValueOf(longText)
		case []byte:
			return v
		case bool:
			return protoreflect.ValueOf(true)
		case protoreflect.EnumNumber:
			return protoreflect.ValueOfEnum(1)
		case float32:
			return protoreflect.ValueOf(float32(1234 * (1 + n%2*100)))
		default:
			return protoreflect.ValueOf(reflect.ValueOf(n).Convert(reflect.TypeOf(zero)).Interface())
		}
	}
	for i := range m.Descriptor().Fields().Len() {
		switch field := m.Descriptor().Fields().Get(i); {
		case field.IsMap():
			m.Mutable(field).Map().Set(protoreflect.ValueOf("zone").MapKey(), protoreflect.ValueOf(longText))
			m.Mutable(field).Map().Set(protoreflect.ValueOf("name").MapKey(), protoreflect.ValueOf(longText))
		case field.IsList():
			list, length := m.Mutable(field).List(), listLength(field, request)
			for k := range length {
				list.Append(set(field, list.NewElement(), (n-1)*length+k+1))
			}
		default:
			m.Set(field, set(field, m.NewField(field), n))
		}
	}
}

var longText = markup + strings.Repeat(" long", 200)

// serve sends a request to the console. header has names and values in turn.
func serve(console http.Handler, method, target string, header ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	console.ServeHTTP(w, r)
	return w
}
