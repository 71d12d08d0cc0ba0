package regionsim

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestChangesOfASharedTableSurviveARestoreAndOpenNoRegion(t *testing.T) {
	replaceSchema := func(c *scenario) *metasrvpb.Table {
		table := c.tableNamed("t")
		table.Schema.Options = map[string]string{"owner": "billing"}
		return must(c.operator.Catalog().AlterTable(c.ctx, &metasrvpb.AlterTableRequest{
			TableId: table.Id, ExpectedSchemaVersion: table.SchemaVersion, Schema: table.Schema,
		}))(c).Table
	}
	for name, change := range map[string]func(*scenario) *metasrvpb.Table{
		"rename":     func(c *scenario) *metasrvpb.Table { return c.alter("t", schema.RenameTable("u")) },
		"limit":      func(c *scenario) *metasrvpb.Table { return c.alter("t", schema.SetOption(schema.OptionMaxWCUs, "777")) },
		"AlterTable": replaceSchema,
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
				c.joinShared(1)
				regions := c.sharedTable("t", 2)
				backup := c.backUp()
				openings := func() (count int) {
					c.locked(func() { count = len(regions[0].openedIn) + len(regions[1].openedIn) })
					return count
				}
				before := openings()
				var changed *metasrvpb.Table
				gap := c.longestGapDuring(regions, func() {
					changed = change(c)
					time.Sleep(lease)
				})
				if opened := openings() - before; opened > 0 || gap >= time.Second {
					t.Errorf("%d regions were opened again, and a write has waited for %s", opened, gap)
				}
				c.restoreFrom(backup)
				time.Sleep(2 * lease)
				c.awaitSharedWrites()
				c.confirm(false)
				if restored := c.tableNamed(changed.TableName.TableName); !proto.Equal(restored.Schema, changed.Schema) {
					t.Errorf("the schema is %v, want %v", restored.Schema, changed.Schema)
				}
			})
		})
	}
}

func TestRenameDoesNotCutAPreloadShort(t *testing.T) {
	runScenario(t, 0, defaults, func(t *testing.T, c *scenario) {
		script := &preloadScript{slow: true}
		regions, owner, target := c.ownerAndTarget(1, script)
		id := c.start(migrate(uint64(regions[0].id), 0, target.id))
		c.awaitBlocked(id, "to load the region")
		must(c.rename("t", "u"))(c)
		time.Sleep(lease)
		if regions[0].node() != owner {
			t.Error("the region has moved before the end of its load")
		}
		c.locked(func() { script.slow = false })
		c.wantEndState(id, done)
	})
}

// A member of 0.4.0 applies the same command, and must get the same route.
func TestLimitLeavesASharedRouteAloneInVersion5(t *testing.T) {
	s := &schedule{latency: time.Millisecond, timeouts: defaults, version: 5}
	problems := problemsOf(t, s, 0, func(t *testing.T, c *scenario) {
		c.joinShared(1)
		id := uint64(c.sharedTable("t", 1)[0].id)
		before := c.region(id).ConfVersion
		c.alter("t", schema.SetOption(schema.OptionMaxWCUs, "777"))
		if after := c.region(id).ConfVersion; after != before {
			t.Errorf("conf_version went from %d to %d", before, after)
		}
	})
	if len(problems) > 0 {
		t.Error(problems)
	}
}
