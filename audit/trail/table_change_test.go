package trail

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestObjectOfATableChange(t *testing.T) {
	request := &metasrvpb.ChangeTableRequest{
		TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"}, TableId: 1024,
		Changes: []*metasrvpb.TableChange{
			schema.RenameTable("u"), schema.SetOption("password", "secret"), schema.DropColumn("salary"), schema.SetOption("ttl", "1s"),
			schema.RenameColumn("a", "b"), schema.EnsureKeyColumn("zone"), schema.UnsetOption("color"), schema.SetOption(schema.OptionMaxWCUs, "5"),
		},
	}
	const want = "table c.s.t (id 1024): drop column salary, set ttl=1s (1 second), rename to u, set password, rename column a to b, add column zone (key), unset color" +
		", set max_wcu_per_second=5"
	if got := ObjectOf(metasrvpb.Catalog_ChangeTable_FullMethodName, request); got != want {
		t.Errorf("the object is %q, want %q", got, want)
	}
}

func TestObjectOfAChangeShowsReservations(t *testing.T) {
	request := &metasrvpb.ChangeTableRequest{
		TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"},
		Changes:   []*metasrvpb.TableChange{schema.SetOption("wcu_per_second", "4"), schema.SetOption("WCU_per_second", "secret")},
	}
	const want = "table c.s.t: set wcu_per_second=4, set WCU_per_second"
	if got := ObjectOf(metasrvpb.Catalog_ChangeTable_FullMethodName, request); got != want {
		t.Errorf("the object is %q, want %q", got, want)
	}
}

func TestObjectOfAReplacedSchema(t *testing.T) {
	request := &metasrvpb.AlterTableRequest{TableId: 1024, Schema: &metasrvpb.TableSchema{
		Columns: []*metasrvpb.Column{{Name: "host"}},
		Options: map[string]string{"password": "secret", "rcu_per_second": "3", "max_wcu_per_second": "5", "ttl": "1d"},
	}}
	const want = "table 1024: ttl=1d (1 day), max_wcu_per_second=5, rcu_per_second=3, column host"
	if got := ObjectOf(metasrvpb.Catalog_AlterTable_FullMethodName, request); got != want {
		t.Errorf("the object is %q, want %q", got, want)
	}
}

func TestObjectShowsEachVisibleOption(t *testing.T) {
	for o := range catalog.KnownOptions() {
		change := &metasrvpb.ChangeTableRequest{Changes: []*metasrvpb.TableChange{schema.SetOption(o.Name, "5")}}
		alter := &metasrvpb.AlterTableRequest{Schema: &metasrvpb.TableSchema{Options: map[string]string{o.Name: "5"}}}
		for _, got := range []string{
			ObjectOf(metasrvpb.Catalog_ChangeTable_FullMethodName, change),
			ObjectOf(metasrvpb.Catalog_AlterTable_FullMethodName, alter),
		} {
			if strings.HasSuffix(got, " "+o.Name+"=5") != o.Visible {
				t.Errorf("the object is %q, but %s has Visible = %t", got, o.Name, o.Visible)
			}
		}
	}
}
