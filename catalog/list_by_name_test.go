package catalog_test

import (
	"cmp"
	"errors"
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Listing can resume from each position of a sorted list.
func TestTablesBehindAPlace(t *testing.T) {
	c := crowded(t)
	// A new table takes the name of an aborted table.
	c.must(publish, &storagepb.CommitTable{TableId: c.reserve("aborted").Id})
	for _, f := range []catalog.Filter{
		{}, {AllStates: true}, {Catalog: "c"}, {Catalog: "c", AllStates: true}, {Catalog: "b", Schema: "s-"}, {Catalog: "c", Schema: "s", AllStates: true},
	} {
		places := []catalog.Position{{}}
		for table, err := range catalog.StoredAfter(c.View(), 0) {
			if err != nil {
				t.Fatal(err)
			}
			if f.Matches(table) {
				places = append(places, table.Position())
			}
		}
		slices.SortFunc(places, func(a, b catalog.Position) int {
			return cmp.Or(cmp.Compare(a.Name.Catalog, b.Name.Catalog), cmp.Compare(a.Name.Schema, b.Name.Schema),
				cmp.Compare(a.Name.Table, b.Name.Table), cmp.Compare(a.ID, b.ID))
		})
		if len(places) < 2 {
			t.Fatalf("%+v selects no tables", f)
		}
		for i, position := range places {
			if read, ok := catalog.ParsePosition(position.String()); i > 0 && (!ok || read != position) {
				t.Errorf("%q is read as %v, %t", position, read, ok)
			}
			var got []catalog.Position
			for table, err := range f.After(c.View(), position) {
				if err != nil {
					t.Fatal(err)
				}
				if f.Matches(table) {
					got = append(got, table.Position())
				}
			}
			if !slices.Equal(got, places[i+1:]) {
				t.Errorf("%+v behind %q: %v, want %v", f, position, got, places[i+1:])
			}
		}
	}
}

func TestParsePlaceRefusesWhatIsNone(t *testing.T) {
	for _, s := range []string{"", "7", "c/s/t", "c/s/t/x", "c//t/1", "c/s/t/1/2", "c/s/t\n/1"} {
		if position, ok := catalog.ParsePosition(s); ok {
			t.Errorf("%q is read as %v", s, position)
		}
	}
	for _, err := range (catalog.Filter{Catalog: "x"}).After(crowded(t).View(), catalog.Position{}) {
		if !errors.Is(err, metasrv.ErrCatalogNotFound) {
			t.Errorf("tables of a catalog that doesn't exist: %v", err)
		}
	}
}
