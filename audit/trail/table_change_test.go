package trail

import (
	"testing"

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
	const want = "table c.s.t (id 1024): drop column salary, set ttl=1s, rename to u, set password, rename column a to b, add column zone (key), unset color" +
		", set max_wcu_per_second=5"
	if got := ObjectOf(metasrvpb.Catalog_ChangeTable_FullMethodName, request); got != want {
		t.Errorf("the object is %q, want %q", got, want)
	}
}
