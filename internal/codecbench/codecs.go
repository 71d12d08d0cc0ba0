//go:build codecbench

package main

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// codec has three implementations of the work that a codec does for a batch of requests.
type codec struct {
	request, name   string
	batch           int
	hand, vt, plain func()
}

type message interface {
	proto.Message
	Reset()
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
	UnmarshalVTUnsafe([]byte) error
}

// library is vtprotobuf or package proto. decodeStored may share memory with its input, and reuse
// the memory of its message.
type library struct {
	encode               func(message) []byte
	decode, decodeStored func([]byte, message)
	// checkCommand looks for unknown fields before a command is proposed.
	checkCommand func(message)
}

var vt = library{
	checkCommand: func(message) {}, // the best case: vtprotobuf generates no such check
	encode:       func(m message) []byte { return must(m.MarshalVT()) },
	decode:       func(b []byte, m message) { check(m.UnmarshalVT(b)) },
	decodeStored: func(b []byte, m message) {
		if pooled, ok := m.(interface{ ResetVT() }); ok {
			pooled.ResetVT()
		} else {
			m.Reset()
		}
		check(m.UnmarshalVTUnsafe(b))
	},
}

var plain = library{
	// The wrapper hides the hand-written methods.
	checkCommand: func(m message) { check(state.CheckNoUnknownFields(struct{ proto.Message }{m})) },
	encode:       func(m message) []byte { return must(proto.Marshal(m)) },
	decode:       func(b []byte, m message) { check(proto.Unmarshal(b, m)) },
	decodeStored: func(b []byte, m message) {
		check(proto.Unmarshal(b, m))
		proto.Size(m) // state.Decode detects unknown fields by the size
	},
}

func newCodec(request, name string, batch int, hand func(), with func(library)) codec {
	return codec{request, name, batch, hand, func() { with(vt) }, func() { with(plain) }}
}

// sink keeps the compiler from removing unused results.
var sink any

func putCodecs() []codec {
	const batch, kind = 64, storagepb.CommandKind_COMMAND_KIND_PUT
	key, value := []byte("bench/0000000001"), make([]byte, valueBytes)
	request := plain.encode(&metasrvpb.PutRequest{Header: &metasrvpb.RequestHeader{ClusterId: 1 << 60}, Key: key, Value: value})
	response := &metasrvpb.PutResponse{Header: &metasrvpb.ResponseHeader{
		ProtocolVersion: 1, ClusterId: 1 << 60, Revision: 1e6, Member: "m1", ClusterIncarnation: 1 << 60,
	}}
	command, decoded := &storagepb.Put{Key: key, Value: value}, &storagepb.Put{}
	proposal := &state.Proposal{Kind: kind, Payload: command}
	record := encodeRecord(&Pair{Value: value, CreateRevision: 1e6, ModRevision: 1e6, Version: 1})
	return []codec{
		newCodec(put, "request and response", 1, func() {
			m := &metasrvpb.PutRequest{}
			sink = m
			decodePut(request, m)
			encodePut(response)
		}, func(l library) {
			l.decode(request, &metasrvpb.PutRequest{})
			l.encode(response)
		}),
		newCodec(put, "log entry and command", batch, func() {
			b, entry := make([]byte, 0, batch*(valueBytes+32)), &storagepb.Entry{}
			for range batch {
				b = must(state.Prepare(proposal)).Append(b)
			}
			check(state.Decode(state.FinishEntry(b, 1, 1, 1), entry))
			for _, c := range entry.Commands {
				decoded.DecodeWire(c.Payload)
			}
		}, func(l library) {
			entry := &storagepb.Entry{Version: 1, Term: 1, LeaderTimeMs: 1, Commands: make([]*storagepb.Command, batch)}
			for i := range batch {
				l.checkCommand(command)
				entry.Commands[i] = &storagepb.Command{Kind: kind, Payload: l.encode(command)}
			}
			l.decodeStored(l.encode(entry), entry)
			for _, c := range entry.Commands {
				l.decodeStored(c.Payload, decoded)
			}
		}),
		newCodec(put, "stored record", 1, func() {
			var p Pair
			check(decodeRecord(record, &p))
			record = encodeRecord(&p)
		}, func(l library) {
			m := &storagepb.KvRecord{}
			l.decodeStored(record, m)
			record = l.encode(m)
		}),
		newCodec(scan, "stored records", 1, func() {
			for range keys {
				check(decodeRecord(record, &Pair{}))
			}
		}, func(l library) {
			m := &storagepb.KvRecord{}
			for range keys {
				l.decodeStored(record, m)
			}
		}),
	}
}

func tableCodecs() []codec {
	view, creation, records := createTables()
	first := records[0]
	commit := &storagepb.CommitTable{TableId: first.Table.Id, CreationToken: 1 << 60}
	for _, region := range first.Route.Regions {
		for _, r := range region.Replicas {
			commit.Replicas = append(commit.Replicas, &storagepb.CommittedReplica{
				RegionId: region.RegionId, ReplicaId: r.ReplicaId, NodeId: r.NodeId, Incarnation: r.PlannedIncarnation,
			})
		}
	}
	var ids []uint64
	var stored [][]byte
	for _, r := range records {
		ids, stored = append(ids, r.Table.Id), append(stored, state.Encode(r.Table))
	}
	encoder := router.NewEncoder(router.NodeRecords{Value: heartbeat.EncodedNode, Address: heartbeat.Address}, 64<<20)
	respond := func(l library, records ...router.Record) {
		b, response := router.NewBuilder(func(metasrv.NodeID) string { return nodeAddr }), &metasrvpb.RouteResponse{}
		for _, r := range records {
			response.TableRoutes = append(response.TableRoutes, b.Add(r))
		}
		response.Peers = b.Peers()
		l.encode(response)
	}
	return []codec{
		roundTrips("commands", true, creation, commit),
		roundTrips("stored route", false, first.Route, first.Route),
		newCodec(route, "response", 1, func() { must(encoder.Encode(view, nil, ids)) }, func(l library) { respond(l, records...) }),
		newCodec(list, "stored tables", 1, func() {
			var b []byte
			for _, value := range stored {
				b = must(catalog.StoredTable{Value: value}.AppendTo(b, metasrvpb.TableView_TABLE_VIEW_UNSPECIFIED))
			}
		}, func(l library) {
			record := &storagepb.TableRecord{}
			for _, value := range stored {
				l.decodeStored(value, record)
				l.encode(catalog.ToTable(record))
			}
		}),
	}
}

// roundTrips returns a codec that encodes and decodes each message once for a table creation.
func roundTrips(name string, commands bool, messages ...message) codec {
	var handTargets, targets []proto.Message
	for _, m := range messages {
		handTargets, targets = append(handTargets, proto.Clone(m)), append(targets, proto.Clone(m))
	}
	return newCodec(create, name, 1, func() {
		for i, m := range messages {
			if commands {
				check(state.CheckNoUnknownFields(m))
			}
			handTargets[i].(interface{ DecodeWire([]byte) bool }).DecodeWire(state.Encode(m))
		}
	}, func(l library) {
		for i, m := range messages {
			if commands {
				l.checkCommand(m)
			}
			l.decodeStored(l.encode(m), targets[i].(message))
		}
	})
}

const nodeAddr = "127.0.0.1:4001"

// createTables returns a state with tables, the last command that created one, and their records.
func createTables() (view state.View, command *storagepb.CreateTable, records []router.Record) {
	node := memory.New(catalog.NewApplier(), heartbeat.NewApplier(), router.NewApplier(new(heartbeat.Registrations).Of))
	propose := func(kind storagepb.CommandKind, payload proto.Message) state.Result {
		return must(node.Propose(context.Background(), state.Proposal{Kind: kind, Payload: payload}))
	}
	propose(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: "catalog"})
	propose(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{CatalogName: "catalog", SchemaName: "schema"})
	var planned []*storagepb.PlannedReplica
	for id := uint64(1); id <= nodes; id++ {
		var result storagepb.RegisterNodeResult
		check(propose(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: id, Addr: nodeAddr}, Info: &metasrvpb.NodeInfo{Version: "1"},
		}).Decode(&result))
		planned = append(planned, &storagepb.PlannedReplica{NodeId: id, Incarnation: result.Node.Incarnation})
	}
	for i := range tables {
		command = &storagepb.CreateTable{
			Name:   &metasrvpb.TableName{CatalogName: "catalog", SchemaName: "schema", TableName: fmt.Sprintf("table_%08d", i)},
			Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "host"}, {Name: "ts"}, {Name: "value"}}},
			PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
				Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: regions},
			}},
			CreationToken: 1 << 60, CreationTimeoutMs: 60_000, WallTimeMs: 1, Commit: true,
		}
		for r := range regions {
			command.Regions = append(command.Regions, &storagepb.PlannedRegion{Replicas: planned[(i+r)%(nodes-replicas+1):][:replicas]})
		}
		var result storagepb.TableResult
		check(propose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command).Decode(&result))
		records = append(records, router.Record{Table: result.Table, Route: result.Route})
	}
	return node.View(), command, records
}
