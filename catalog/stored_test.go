package catalog_test

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// wholeRecord returns a record in which every field is set.
func wholeRecord(t *testing.T) *storagepb.TableRecord {
	t.Helper()
	record := &storagepb.TableRecord{
		Id: 1024, Name: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"},
		State: metasrvpb.TableState_TABLE_STATE_ABORTING,
		Schema: &metasrvpb.TableSchema{
			Columns:    []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_STRING, Comment: "who"}, {Name: "ts", Nullable: true}},
			PrimaryKey: []string{"host"}, TimeIndex: "ts", Options: map[string]string{"ttl": "1d"},
		},
		Retention: &metasrvpb.Retention{DroppedAtMs: 3, PurgeAtMs: 4}, RetentionDeadlineMs: 5,
		SchemaVersion: 300,
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: 7}}},
		TableInfo:     []byte("opaque"), CreatedAtMs: 1_700_000_000_000,
		CreationToken: 1, CreationDeadlineMs: 2, Reason: "why", ReplicaSchema: schema(), ReplicaSchemaVersion: 6, SharedStoreId: 7, SchemaVersionInBackup: 8,
	}
	fields := record.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if !record.ProtoReflect().Has(fields.Get(i)) {
			t.Fatalf("%s is not set: the test must know it", fields.Get(i).Name())
		}
	}
	return record
}

// A list of tables has the same content as decoded records, limited to the fields of the view.
func TestStoredTablesAreShownAsDecodedOnes(t *testing.T) {
	record := wholeRecord(t)
	stored := catalog.StoredTable{Value: state.Encode(record)}
	whole := catalog.ToTable(record)
	summary := proto.CloneOf(whole)
	summary.Schema, summary.TableSchema = nil, nil
	for view, want := range map[metasrvpb.TableView]*metasrvpb.Table{
		metasrvpb.TableView_TABLE_VIEW_UNSPECIFIED: whole,
		metasrvpb.TableView_TABLE_VIEW_SUMMARY:     summary,
		metasrvpb.TableView_TABLE_VIEW_NAME:        {Id: whole.Id, TableName: whole.TableName, State: whole.State},
	} {
		b, err := stored.AppendTo(nil, view)
		if err != nil {
			t.Fatal(err)
		}
		got := &metasrvpb.Table{}
		if err := proto.Unmarshal(b, got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Errorf("%s: %s", view, diff)
		}
	}
}

// Reading a table without its columns gives the same id, name and state as the whole record.
func TestStored(t *testing.T) {
	c := crowded(t)
	seen := 0
	for table, err := range catalog.StoredAfter(c.View(), 0) {
		if err != nil {
			t.Fatal(err)
		}
		seen++
		record, err := catalog.GetTable(c.View(), table.ID)
		if err != nil {
			t.Fatal(err)
		}
		want := &storagepb.TableRecord{Id: record.Id, Name: record.Name, State: record.State}
		if diff := cmp.Diff(want, table.Outline(), protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
		if one, err := catalog.GetStoredTable(c.View(), table.ID); err != nil || !cmp.Equal(one, table) {
			t.Errorf("table %d alone is %v, %v", table.ID, one, err)
		}
	}
	if seen != 13 {
		t.Errorf("%d tables, want 13", seen)
	}
	if _, err := catalog.GetStoredTable(c.View(), 1); !errors.Is(err, metasrv.ErrTableNotFound) {
		t.Errorf("a table that does not exist was found (error: %v)", err)
	}
}
