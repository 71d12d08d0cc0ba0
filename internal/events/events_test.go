package events

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func store(t *testing.T, n *memory.Node, batch uint64, records ...*storagepb.EventRecord) {
	t.Helper()
	cmd := &storagepb.RecordEvents{Cursor: &storagepb.EventCursor{Batch: batch}, Events: records}
	if _, err := n.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_RECORD_EVENTS, Payload: cmd}); err != nil {
		t.Fatal(err)
	}
}

func idsOf(t *testing.T, n *memory.Node, f Filter) (ids []uint64) {
	t.Helper()
	for e, err := range Latest(n.View(), f) {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, e.Id)
	}
	return ids
}

func TestRepeatedCommandAddsNothingAndNoCommandRaisesTheRevision(t *testing.T) {
	n, r := memory.New(NewApplier()), &storagepb.EventRecord{Event: &metasrvpb.Event{}}
	before := n.View().Revision()
	for _, batch := range []uint64{1, 1, 2, 1} {
		store(t, n, batch, r)
	}
	if got := idsOf(t, n, Filter{}); !slices.Equal(got, []uint64{2, 1}) || n.View().Revision() != before {
		t.Errorf("the log has %v at revision %d, want two events at %d", got, n.View().Revision(), before)
	}
}

func TestFloodEvictsOnlyTheOldestOfItsClass(t *testing.T) {
	n := memory.New(NewApplier())
	store(t, n, 1, &storagepb.EventRecord{Event: &metasrvpb.Event{}, Class: storagepb.EventClass_EVENT_CLASS_NODE})
	large := &metasrvpb.Event{Message: strings.Repeat("x", MaxClassBytes/4)}
	for batch := uint64(2); batch <= 10; batch++ {
		store(t, n, batch, &storagepb.EventRecord{Event: large, Class: storagepb.EventClass_EVENT_CLASS_TABLE})
	}
	if got, want := idsOf(t, n, Filter{}), []uint64{10, 9, 8, 1}; !slices.Equal(got, want) {
		t.Errorf("the log has %v, want %v", got, want)
	}
}

func TestFilters(t *testing.T) {
	n := memory.New(NewApplier())
	cpu := &metasrvpb.EventTable{TableId: 7, TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "cpu"}}
	store(t, n, 1,
		&storagepb.EventRecord{Event: &metasrvpb.Event{TimeMs: 10, Kind: "table_created", Tables: []*metasrvpb.EventTable{cpu}}, TableIds: []uint64{7}},
		&storagepb.EventRecord{Event: &metasrvpb.Event{TimeMs: 30, Kind: "node_down"}, NodeIds: []uint64{2}},
		&storagepb.EventRecord{Event: &metasrvpb.Event{TimeMs: 20, Kind: "failover"}, NodeIds: []uint64{2}, TableIds: []uint64{6, 7}})
	for f, want := range map[Filter][]uint64{
		{SinceMs: 25}:                          {2},
		{Node: 2}:                              {3, 2},
		{KindPrefix: "node"}:                   {2},
		{AfterID: 1}:                           {3, 2},
		{AfterID: 9}:                           nil,
		{BeforeID: 3}:                          {2, 1},
		{BeforeID: 2, AfterID: 3}:              nil,
		{Table: catalog.NameOf(cpu.TableName)}: {3, 1},
		{Table: metasrv.TableName{Catalog: "c", Schema: "other", Table: "cpu"}}: nil,
	} {
		if got := idsOf(t, n, f); !slices.Equal(got, want) {
			t.Errorf("%+v selects %v, want %v", f, got, want)
		}
	}
}
