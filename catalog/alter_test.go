package catalog_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	step "github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (c cluster) alter(table *storagepb.TableRecord, s *metasrvpb.TableSchema) *storagepb.TableRecord {
	c.t.Helper()
	return c.table(c.must(alterTable, &storagepb.AlterTable{TableId: table.Id, ExpectedSchemaVersion: table.SchemaVersion, Schema: s}))
}

func TestAlterThatDatanodesCannotFollow(t *testing.T) {
	for name, edit := range map[string]func(*metasrvpb.TableSchema){
		"drop":       func(s *metasrvpb.TableSchema) { s.Columns = s.Columns[:2] },
		"order":      func(s *metasrvpb.TableSchema) { slices.Reverse(s.Columns) },
		"type":       func(s *metasrvpb.TableSchema) { s.Columns[2].Type = metasrvpb.DataType_DATA_TYPE_STRING },
		"nullable":   func(s *metasrvpb.TableSchema) { s.Columns[2].Nullable = !s.Columns[2].Nullable },
		"key":        func(s *metasrvpb.TableSchema) { s.PrimaryKey = s.PrimaryKey[:1] },
		"time index": func(s *metasrvpb.TableSchema) { s.TimeIndex = "" },
	} {
		for version := range uint64(2) {
			t.Run(fmt.Sprint(name, version), func(t *testing.T) {
				c, create := newCluster(t), createTable("t")
				create.Schema.Version = version
				before := c.table(c.must(publish, &storagepb.CommitTable{TableId: c.table(c.must(reserve, create)).Id}))
				wanted := proto.CloneOf(before.Schema)
				edit(wanted)
				table := c.alter(c.alter(before, wanted), wanted)
				if !proto.Equal(table.Schema, wanted) || !proto.Equal(catalog.ReplicaSchema(table), before.Schema) {
					t.Errorf("got %v", table)
				}
				add := changeOf(step.AddColumn(float("x")))
				if err := c.refuse(metasrv.ErrInvalidArgument, changeTable, add); !strings.Contains(err.Error(), "Undo it with AlterTable") {
					t.Errorf("got %v", err)
				}
				c.alter(table, schema())
				c.wantSchema(c.table(c.must(changeTable, add)), "0..5 route 0 ttl 0s [host ts] v#3v x#4")
			})
		}
	}
}

func TestAlterAppliesNoTTL(t *testing.T) {
	for text, want := range map[string]string{"5s": "5s", "1s": "0s", "9s": "0s", "soon": "0s"} {
		c, s := newCluster(t), schema()
		c.public("t")
		s.Options = map[string]string{"ttl": text}
		c.alter(c.table(c.must(changeTable, changeOf(step.SetOption("ttl", "5s")))), s)
		c.wantSchema(c.table(c.must(changeTable, changeOf(step.SetOption("k", "v")))), "0..4 route 0 ttl "+want+" [host ts] v#3v")
	}
}
