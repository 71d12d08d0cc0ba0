package trail

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// unaudited has the RPCs that only the metasrv leader serves, but that make no change worth
// auditing.
var unaudited = map[string]bool{
	metasrvpb.Cluster_CheckStop_FullMethodName:         true,
	metasrvpb.Cluster_ConfirmTruncation_FullMethodName: true,
	metasrvpb.Router_ReportFailures_FullMethodName:     true,
	metasrvpb.Lock_KeepHolder_FullMethodName:           true,
	metasrvpb.TableBackups_RenewRestore_FullMethodName: true,
	metasrvpb.Cluster_OpenSession_FullMethodName:       true,
	metasrvpb.Cluster_CloseSession_FullMethodName:      true,
	metasrvpb.Maintenance_Sessions_FullMethodName:      true,
	metasrvpb.Maintenance_Quarantine_FullMethodName:    true,
}

// Each RPC by which an admin changes something is audited. The record says what the call was about,
// but has none of the contents.
func TestEveryChangeIsAudited(t *testing.T) {
	noObject := map[string]bool{metasrvpb.Maintenance_Snapshot_FullMethodName: true, metasrvpb.Maintenance_Debug_FullMethodName: true}
	count := 0
	for _, method := range rpcspec.Methods() {
		spec := rpcspec.Of(method)
		if !spec.Native {
			continue
		}
		audited, _ := auth.AuditPolicy(method, auth.Admin)
		if spec.IsWrite() && audited == unaudited[method] {
			t.Errorf("%s is audited: %t", method, audited)
		}
		if !audited {
			continue
		}
		count++
		for _, req := range filledRequests(t, method) {
			object := ObjectOf(method, req)
			if (object == "") != noObject[method] {
				t.Errorf("the object of %s is %q", method, object)
			}
			for _, content := range []string{"value", "hash", "info", "expect", "options", "creation_token", "comment"} {
				if strings.Contains(object+ReasonOf(req), "<"+content+">") {
					t.Errorf("the record of %s has the field %s: %s", method, content, object)
				}
			}
		}
	}
	if count < 30 {
		t.Errorf("only %d methods are audited", count)
	}
}

func TestObjectTemplates(t *testing.T) {
	for _, test := range []struct {
		method string
		req    any
		want   string
	}{
		{metasrvpb.Lock_Lock_FullMethodName, &metasrvpb.LockRequest{Name: []byte{0}, Holder: 7}, `"\x00", holder 7`},
		{metasrvpb.Store_BatchDelete_FullMethodName, &metasrvpb.BatchDeleteRequest{Keys: make([][]byte, 2)}, "2 keys"},
		{metasrvpb.Maintenance_RemoveMember_FullMethodName, &metasrvpb.RemoveMemberRequest{Id: "m", Shrink: true}, "member m (shrink)"},
		{metasrvpb.Router_Delete_FullMethodName, &metasrvpb.DeleteRequest{TableName: &metasrvpb.TableName{TableName: "t"}}, "table ..t"},
		{metasrvpb.Store_Put_FullMethodName, nil, ""},
		{metasrvpb.Store_Put_FullMethodName, &metasrvpb.LockRequest{}, ""},
	} {
		if got := ObjectOf(test.method, test.req); got != test.want {
			t.Errorf("the object of %s is %q, want %q", test.method, got, test.want)
		}
	}
}

// filledRequests returns requests of an RPC in which all texts are the name of their field. There
// is one for each alternative of the request.
func filledRequests(t *testing.T, method string) []proto.Message {
	t.Helper()
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	if err != nil {
		t.Fatal(err)
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.(protoreflect.MethodDescriptor).Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	alternatives := 1
	for i := range kind.Descriptor().Oneofs().Len() {
		alternatives = max(alternatives, kind.Descriptor().Oneofs().Get(i).Fields().Len())
	}
	var all []proto.Message
	for i := range alternatives {
		m := kind.New()
		fillNames(m, i, 0)
		all = append(all, m.Interface())
	}
	return all
}

// fillNames sets all fields of a message. In each oneof, it sets the field with the index
// alternative.
func fillNames(m protoreflect.Message, alternative, depth int) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() && o.Fields().Get(alternative%o.Fields().Len()) != f || f.IsMap() || depth > 5 {
			continue
		}
		text := "<" + string(f.Name()) + ">"
		var v protoreflect.Value
		switch f.Kind() {
		case protoreflect.MessageKind:
			if f.IsList() {
				fillNames(m.Mutable(f).List().AppendMutable().Message(), alternative, depth+1)
			} else {
				fillNames(m.Mutable(f).Message(), alternative, depth+1)
			}
			continue
		case protoreflect.StringKind:
			v = protoreflect.ValueOf(text)
		case protoreflect.BytesKind:
			v = protoreflect.ValueOf([]byte(text))
		case protoreflect.Uint64Kind:
			v = protoreflect.ValueOf(uint64(5))
		case protoreflect.Uint32Kind:
			v = protoreflect.ValueOf(uint32(5))
		case protoreflect.BoolKind:
			v = protoreflect.ValueOf(true)
		case protoreflect.EnumKind:
			v = protoreflect.ValueOf(protoreflect.EnumNumber(1))
		default:
			continue
		}
		if f.IsList() {
			m.Mutable(f).List().Append(v)
		} else {
			m.Set(f, v)
		}
	}
}
