package frontend_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestFrontendsShareTheColumnLimit adds tags that fit only the outdated schema of their frontend.
func TestFrontendsShareTheColumnLimit(t *testing.T) {
	s := start(t, 2)
	s.writeLines("m a=1 5")
	c := cluster.New(cluster.Config{Client: s.client, Timeout: waitLimit})
	defer c.Close()
	old, err := c.Table(t.Context(), c.Name("public", "m"))
	if err != nil {
		t.Fatal(err)
	}
	var tags []*metasrvpb.TableChange
	for i := len(old.Schema.Columns); i < cluster.MaxColumns; i++ {
		tags = append(tags, tableschema.EnsureKeyColumn(fmt.Sprint("tag", i)))
	}
	s.writeLines("m b=2 5")
	if _, err := c.ChangeTable(t.Context(), old, tags...); !errors.Is(err, metasrv.ErrInvalidArgument) {
		t.Fatalf("one column too many: %v", err)
	}
	s.writeLines("m,tag3=x a=3 5")
	if _, err := c.ChangeTable(t.Context(), old, tags[1:]...); err != nil {
		t.Fatalf("as many columns as allowed: %v", err)
	}
	s.writeLines("m,tag999=x a=4 5")
	s.expect("SELECT count(*), sum(a) FROM m", "3|8")
}
