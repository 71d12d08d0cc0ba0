package shared_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const tombstone = "5/catalog/00000000000000001024/tombstone"

// create creates region 0 of a table.
func (s *script) create(table *metasrvpb.Table) error {
	c := config(0, 1)
	c.RegionId = table.GetId() << 32
	_, err := s.CreateReplica(s.t.Context(), &datanodepb.CreateReplicaRequest{Route: routeOf(c), Config: c, Table: table})
	return err
}

func (s *script) expectKeys(want ...string) {
	s.t.Helper()
	if got := s.store.Keys("5/"); !slices.Equal(got, want) {
		s.t.Fatalf("the store has %q, want %q", got, want)
	}
}

func TestPurgeLeavesOnlyATombstone(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		must(t, s.create(s.table(tableID, 1)))
		settle()
		for _, key := range []string{"5/1024/0/a", "5/1024/0/b", "5/1024/1/a", "5/1024/2/a", "5/10240/0/a"} {
			must(t, s.store.Create(t.Context(), key, nil))
		}
		before := s.store.Keys("5/")
		s.on("purge 5/1024/", func(context.Context) error { return errors.New("busy") })
		expectText(t, s.purge(tableID).GetError(), "busy")
		s.expectKeys(append(before, tombstone)...)
		s.expect(t, "create 5/1024/0/", "open 0@1", "close 0@1", "purge 5/1024/")

		s.on("purge 5/1024/", nil)
		if result := s.purge(tableID); result == nil || result.GetError() != "" {
			t.Fatalf("the purge has the result %v", result)
		}
		s.open(config(1, 2))
		expectText(t, s.open(config(1, 2)), "was purged")
		if err := s.create(s.table(tableID, 1)); !errors.Is(err, metasrv.ErrTableNotFound) {
			t.Errorf("the creation returned %v", err)
		}
		s.expectKeys("5/10240/0/a", tombstone)
		s.expect(t, "purge 5/1024/")
	})
}

func TestTombstoneOfAnotherNodeStopsOpenings(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.open(config(0, 1))
		must(t, s.store.Create(t.Context(), tombstone, nil))
		s.open(config(1, 1))
		expectText(t, s.open(config(1, 1)), "was purged")
		s.expect(t, "open 0@1")
	})
}

func TestCreationBesideAPurgeLeavesNoObjects(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		s.on("create 5/1024/0/", func(ctx context.Context) error {
			s.purge(tableID)
			return s.store.Create(ctx, "5/1024/0/first", nil)
		})
		if err := s.create(s.table(tableID, 1)); !errors.Is(err, metasrv.ErrTableNotFound) {
			t.Errorf("the creation returned %v", err)
		}
		s.expectKeys(tombstone)
	})
}

func TestListHasTheNewestDefinitionsInPages(t *testing.T) {
	runScript(t, func(t *testing.T, s *script) {
		if result := s.list(0); result == nil || len(result.GetTables()) > 0 || result.GetError() != "" || result.GetNoDefinitions() {
			t.Fatalf("an empty store has the result %v", result)
		}
		var want []*metasrvpb.StoredTable
		for id := uint64(1); id <= 140; id++ {
			newest := s.table(id, 10)
			if id > 135 {
				newest.TableName = &metasrvpb.TableName{TableName: strings.Repeat("x", int(id-135)*300<<10)}
			}
			must(t, errors.Join(s.create(newest), s.create(s.table(id, 9)), s.create(s.table(id, 2))))
			want = append(want, &metasrvpb.StoredTable{TableId: id, Definition: newest})
		}
		s.purge(7)
		want[6].Definition = nil
		must(t, s.store.Create(t.Context(), "5/catalog/notes.txt", nil))
		var got []*metasrvpb.StoredTable
		var pages []int
		for page := s.list(0).GetTables(); len(page) > 0; page = s.list(page[len(page)-1].GetTableId()).GetTables() {
			got, pages = append(got, page...), append(pages, len(page))
		}
		if !slices.EqualFunc(got, want, func(a, b *metasrvpb.StoredTable) bool { return proto.Equal(a, b) }) || !slices.Equal(pages, []int{128, 9, 1, 1, 1}) {
			t.Errorf("got other tables, in pages of %v", pages)
		}

		const key = "5/catalog/00000000000000000003/00000000000000000010"
		s.store.FlipBit(key, 9)
		got = s.list(0).GetTables()
		if len(got) != 128 || got[2].GetDefinition() != nil || !proto.Equal(got[3], want[3]) {
			t.Fatalf("with a damaged definition, the list has %v", got)
		}
		expectText(t, got[2].GetDamage(), key+" is damaged")
	})
}
