package server

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// A full state refuses the commands that enlarge it. Members must agree on that, so each command
// also runs on a state that was loaded as from a snapshot.
func TestQuotaRefusesOnlyGrowth(t *testing.T) {
	const put, txn = storagepb.CommandKind_COMMAND_KIND_PUT, storagepb.CommandKind_COMMAND_KIND_TXN
	pair := func(key string, size int) *storagepb.Put {
		return &storagepb.Put{Key: []byte(key), Value: make([]byte, size)}
	}
	node := memory.New(Appliers()...)
	want := func(wantErr error, kind storagepb.CommandKind, command proto.Message) {
		t.Helper()
		before := node.View().(*machine.View)
		loaded := memory.NewFromView(machine.NewView(before.Position(), before.Ascend("", "")), Appliers()...)
		_, loadedErr := loaded.Propose(t.Context(), state.Proposal{Kind: kind, Payload: command})
		_, err := node.Propose(t.Context(), state.Proposal{Kind: kind, Payload: command})
		if !errors.Is(err, wantErr) || !errors.Is(loadedErr, wantErr) {
			t.Fatalf("%s: %v, and on the loaded state %v; want %v", kind, err, loadedErr, wantErr)
		}
		if size := machine.SizeOf(node.View()); size != machine.SizeOf(loaded.View()) || err != nil && size != machine.SizeOf(before) {
			t.Fatalf("%s: the size went from %d to %d, and is %d if loaded", kind, machine.SizeOf(before), size, machine.SizeOf(loaded.View()))
		}
	}
	refused := metasrv.ErrQuotaExceeded
	want(nil, put, pair("a", 10))
	want(nil, put, pair("large", 1<<20))
	want(nil, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER,
		&storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_StateQuotaBytes{StateQuotaBytes: 1 << 20}})

	want(refused, put, pair("b", 0))
	want(refused, put, pair("a", 11))
	for range 130 { // revisions get a second byte
		want(nil, put, pair("a", 10))
	}
	want(refused, storagepb.CommandKind_COMMAND_KIND_COMPARE_AND_PUT, &storagepb.CompareAndPut{Key: []byte("b")})
	want(refused, storagepb.CommandKind_COMMAND_KIND_BATCH_PUT, &storagepb.BatchPut{Pairs: []*storagepb.KvPair{{Key: []byte("a")}, {Key: []byte("b")}}})

	add := &storagepb.TxnOp{Op: &storagepb.TxnOp_Put{Put: pair("b", 10)}}
	remove := &storagepb.TxnOp{Op: &storagepb.TxnOp_DeleteRange{DeleteRange: &storagepb.DeleteRange{Key: []byte("a")}}}
	want(refused, txn, &storagepb.Txn{Success: []*storagepb.TxnOp{add}})
	want(nil, txn, &storagepb.Txn{Failure: []*storagepb.TxnOp{add}})
	want(nil, txn, &storagepb.Txn{Success: []*storagepb.TxnOp{add, remove}})
	want(nil, storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, &storagepb.MoveValue{FromKey: []byte("b"), ToKey: []byte("removed/b")})

	const createCatalog, createSchema = storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA
	want(nil, createCatalog, &storagepb.CreateCatalog{Name: metasrv.DefaultCatalog})
	want(nil, createSchema, &storagepb.CreateSchema{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema})
	want(refused, createCatalog, &storagepb.CreateCatalog{Name: "other"})
	want(refused, createSchema, &storagepb.CreateSchema{CatalogName: metasrv.DefaultCatalog, SchemaName: "other"})

	const claim, election = storagepb.CommandKind_COMMAND_KIND_CLAIM, storagepb.ClaimKind_CLAIM_KIND_ELECTION
	want(nil, storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 20_000})
	want(nil, storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: 1})
	want(nil, claim, &storagepb.Claim{Kind: election, Name: []byte("x"), Holder: 1, Value: []byte("10.0.0.1")})
	want(refused, claim, &storagepb.Claim{Kind: election, Name: []byte("y"), Holder: 1, Value: make([]byte, 64<<10)})

	for i := 0; machine.SizeOf(node.View()) < 5<<18; i++ { // leaked claims use up the reserve
		want(nil, claim, &storagepb.Claim{Kind: election, Name: fmt.Append(nil, i), Holder: 1, Value: make([]byte, 4000)})
	}
	want(refused, claim, &storagepb.Claim{Kind: election, Name: []byte("y"), Holder: 1})
	want(nil, claim, &storagepb.Claim{Kind: election, Name: []byte("x"), Holder: 1})
	want(refused, storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, &storagepb.OpenHolder{TtlMs: 20_000})
	want(refused, storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, &storagepb.MoveValue{FromKey: []byte("removed/b"), ToKey: make([]byte, 100)})
	want(nil, storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE, &storagepb.MoveValue{FromKey: []byte("removed/b"), ToKey: []byte("old/removed/b")})
	want(nil, storagepb.CommandKind_COMMAND_KIND_KEEP_HOLDER, &storagepb.KeepHolder{Holder: 1})
	want(nil, storagepb.CommandKind_COMMAND_KIND_CLOSE_HOLDER, &storagepb.CloseHolder{Holder: 1})

	want(nil, storagepb.CommandKind_COMMAND_KIND_DELETE_RANGE, &storagepb.DeleteRange{Key: []byte("large")})
	want(nil, put, pair("c", 10))
}

// Concurrent writers exceed the quota by less than one request.
func TestQuotaHoldsForConcurrentWriters(t *testing.T) {
	const quota, valueBytes = 1 << 20, 100_000
	m := startReal(t, testConfig(t))
	eventually(t, "the quota is set", func() bool {
		_, err := m.cluster().Configure(timeout(t), &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: quota}})
		return err == nil
	})
	var writers sync.WaitGroup
	for i := range 40 {
		writers.Go(func() {
			_, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, valueBytes)})
			if err != nil && rpcerr.Reason(err) != metasrv.ErrQuotaExceeded.Reason {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	resp, err := m.cluster().GetConfig(timeout(t), &metasrvpb.GetConfigRequest{})
	if size := resp.GetStateBytes(); size < quota || size >= quota+valueBytes {
		t.Errorf("the state has %d bytes: %v", size, err)
	}
}

// Members may have different limits, so each reports its own problem to the metasrv leader.
func TestMemberReportsAStateThatOutgrowsItsMemory(t *testing.T) {
	m := startPrepared(t, func(s *Server) { s.monitor.MemoryLimit = func() (uint64, bool) { return 2 << 20, false } })
	m.lead(t)
	for _, c := range []struct{ valueBytes, notices, problems int }{{700_000, 1, 0}, {900_000, 0, 1}, {0, 0, 0}} {
		if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k"), Value: make([]byte, c.valueBytes)}); err != nil {
			t.Fatal(err)
		}
		report := &peerpb.MemberReport{}
		m.Report(report)
		if len(report.GetNotices()) != c.notices || len(report.GetProblems()) != c.problems {
			t.Errorf("with %d bytes, the report is %v", c.valueBytes, report)
		}
	}
}
