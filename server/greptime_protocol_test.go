package server

import (
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// greptimeMessages has the messages of the GreptimeDB protocol as it was published. The format of a
// field is name=number:type, with * for a repeated field.
const greptimeMessages = `
RequestHeader: protocol_version=1:uint64 cluster_id=2:uint64 member_id=3:uint64
ResponseHeader: protocol_version=1:uint64 cluster_id=2:uint64 error=3:Error
Error: code=1:int32 err_msg=2:string
Peer: id=1:uint64 addr=2:string
TableName: catalog_name=1:string schema_name=2:string table_name=3:string
TimeInterval: start_timestamp_millis=1:uint64 end_timestamp_millis=2:uint64
KeyValue: key=1:bytes value=2:bytes
HeartbeatRequest: header=1:RequestHeader peer=2:Peer is_leader=3:bool report_interval=4:TimeInterval node_stat=5:NodeStat region_stats=6*:RegionStat
NodeStat: rcus=1:int64 wcus=2:int64 table_num=3:int64 region_num=4:int64 cpu_usage=5:double load=6:double
RegionStat: region_id=1:uint64 table_name=2:TableName rcus=3:int64 wcus=4:int64 approximate_size=5:int64 approximate_rows=6:int64
HeartbeatResponse: header=1:ResponseHeader payload=2*:bytes
AskLeaderRequest: header=1:RequestHeader
AskLeaderResponse: header=1:ResponseHeader leader=2:Peer
CreateRequest: header=1:RequestHeader table_name=2:TableName partitions=3*:Partition table_info=4:bytes
RouteRequest: header=1:RequestHeader table_names=2*:TableName
DeleteRequest: header=1:RequestHeader table_name=2:TableName
RouteResponse: header=1:ResponseHeader peers=2*:Peer table_routes=3*:TableRoute
TableRoute: table=1:Table region_routes=2*:RegionRoute
RegionRoute: region=1:Region leader_peer_index=2:uint64 follower_peer_indexes=3*:uint64
Table: id=1:uint64 table_name=2:TableName table_schema=3:bytes
Region: id=1:uint64 name=2:string partition=3:Partition
Partition: column_list=1*:bytes value_list=2*:bytes
RangeRequest: header=1:RequestHeader key=2:bytes range_end=3:bytes limit=4:int64 keys_only=5:bool
RangeResponse: header=1:ResponseHeader kvs=2*:KeyValue more=3:bool
CompareAndPutRequest: header=1:RequestHeader key=2:bytes expect=3:bytes value=4:bytes
CompareAndPutResponse: header=1:ResponseHeader success=2:bool prev_kv=3:KeyValue
`

var greptimeField = regexp.MustCompile(`^(\w+)=(\d+)(\*?):(\w+)$`)

// greptimeTypes returns a function that makes a message from its name, or returns nil if there is
// no such message. It doesn't use the generated code of this repository.
func greptimeTypes(t *testing.T) func(name string) *dynamicpb.Message {
	t.Helper()
	scalars := map[string]descriptorpb.FieldDescriptorProto_Type{
		"uint64": descriptorpb.FieldDescriptorProto_TYPE_UINT64, "int64": descriptorpb.FieldDescriptorProto_TYPE_INT64,
		"int32": descriptorpb.FieldDescriptorProto_TYPE_INT32, "double": descriptorpb.FieldDescriptorProto_TYPE_DOUBLE,
		"bool": descriptorpb.FieldDescriptorProto_TYPE_BOOL, "string": descriptorpb.FieldDescriptorProto_TYPE_STRING,
		"bytes": descriptorpb.FieldDescriptorProto_TYPE_BYTES,
	}
	const pkg = "early"
	file := &descriptorpb.FileDescriptorProto{Name: new("early.proto"), Package: proto.String(pkg), Syntax: new("proto3")}
	for line := range strings.Lines(strings.TrimSpace(greptimeMessages)) {
		name, fields, _ := strings.Cut(line, ":")
		message := &descriptorpb.DescriptorProto{Name: new(name)}
		for f := range strings.FieldsSeq(fields) {
			parts := greptimeField.FindStringSubmatch(f)
			if parts == nil {
				t.Fatalf("%s: %q is no field", name, f)
			}
			var number int32
			for _, digit := range parts[2] {
				number = 10*number + digit - '0'
			}
			field := &descriptorpb.FieldDescriptorProto{
				Name: new(parts[1]), Number: new(number), Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
			}
			if parts[3] != "" {
				field.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
			}
			if scalar, ok := scalars[parts[4]]; ok {
				field.Type = scalar.Enum()
			} else {
				field.Type, field.TypeName = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum(), new("."+pkg+"."+parts[4])
			}
			message.Field = append(message.Field, field)
		}
		file.MessageType = append(file.MessageType, message)
	}
	described, err := protodesc.NewFile(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	return func(name string) *dynamicpb.Message {
		if d := described.Messages().ByName(protoreflect.Name(name)); d != nil {
			return dynamicpb.NewMessage(d)
		}
		return nil
	}
}
