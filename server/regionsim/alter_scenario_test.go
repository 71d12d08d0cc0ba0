package regionsim

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func schemaInstructions(i *metasrvpb.Instruction) bool { return i.GetSetSchema() != nil }

func addField(name string) *metasrvpb.TableChange { return schema.AddColumn(field(name)) }

func (c *scenario) tryAlter(name string, changes ...*metasrvpb.TableChange) (*metasrvpb.Table, error) {
	resp, err := c.operator.Catalog().ChangeTable(c.ctx, &metasrvpb.ChangeTableRequest{TableName: clienttest.TableName(name), Changes: changes})
	return resp.GetTable(), err
}

// alter changes a table, and gives the datanodes a tenth of a heartbeat interval to follow.
func (c *scenario) alter(name string, changes ...*metasrvpb.TableChange) *metasrvpb.Table {
	c.t.Helper()
	defer time.Sleep(interval / 10)
	return must(c.tryAlter(name, changes...))(c)
}

func (c *scenario) wantAlterRefused(name string, change *metasrvpb.TableChange, want error, parts ...string) {
	c.t.Helper()
	if _, err := c.tryAlter(name, change); !errors.Is(err, want) || !contains(err.Error(), parts...) {
		c.t.Errorf("%v: got %v, want %v with %q", change, err, want, parts)
	}
}

func (c *scenario) tableNamed(name string) *metasrvpb.Table {
	c.t.Helper()
	return must(c.operator.Catalog().GetTable(c.ctx, &metasrvpb.GetTableRequest{TableName: clienttest.TableName(name)}))(c).GetTable()
}

// wantFields compares the columns of a table behind host and ts.
func (c *scenario) wantFields(name, want string) {
	c.t.Helper()
	var got []string
	for _, column := range c.tableNamed(name).Schema.Columns[2:] {
		got = append(got, fmt.Sprintf("%s#%d", column.Name, column.Id))
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("table %s has the columns %q, want %q", name, got, want)
	}
}

func (c *scenario) awaitSchemas() {
	c.t.Helper()
	c.eventually("the replicas have their schemas", func() bool { return len(c.schemaMismatches()) == 0 })
}

func (c *scenario) statusSays(parts ...string) bool {
	return contains(fmt.Sprint(c.healthStatus().Problems), parts...)
}

func TestAlterFromManyFrontends(t *testing.T) {
	runScenario(t, 3, noRepairs, func(t *testing.T, c *scenario) {
		regions := c.table("t", 6, 2)
		var frontends sync.WaitGroup
		for range 20 {
			cache := client.NewRouteCache(c.operator)
			old := must(cache.Get(c.ctx, catalog.NameOf(clienttest.TableName("t"))))(c)
			frontends.Go(func() {
				time.Sleep(time.Second)
				route, err := cache.ChangeTable(c.ctx, old, schema.EnsureColumn(field("p99.9")), schema.EnsureKeyColumn("zone"))
				if err != nil || route.Schema.Version != 2 || route.Version != old.Version+1 {
					t.Errorf("got %v, %v", route, err)
				}
			})
		}
		frontends.Wait()
		c.wantFields("t", "p99.9#3 zone#4")
		time.Sleep(interval / 10) // the schema is pushed
		c.checkSchemas()
		c.awaitWrites(regions...)
	})
}

// The digest lacks the schema version, so it hides the lag from a new metasrv leader.
func TestAlterReachesANodeThatMissedTen(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		n := c.leaderOf(c.table("t", 2, 1)[0])
		c.alter("t", addField("a"))
		n.change(func() { n.misses = schemaInstructions })
		for range 10 {
			c.alter("t", schema.DropColumn("a"), addField("a"))
		}
		c.changeLeader()
		c.within(time.Minute, "the status names the node", func() bool { return c.statusSays("node 1 can't apply the schema", "no progress") })
		n.change(func() { n.misses = nil })
		c.awaitSchemas()
		c.wantFields("t", "a#13")
	})
}

func TestAlterReachesFollowersByTheirLeader(t *testing.T) {
	runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
		region := c.table("t", 1, 2)[0]
		leader, followers, free := c.roles(region)
		followers[0].change(func() { followers[0].misses = schemaInstructions })
		c.alter("t", addField("a"))
		c.checkSchemas()
		c.run(migrate(region, leader.id, free[0].id))
		c.checkSchemas()
		c.awaitWrites(region)
	})
}

// The command in the status must help, whichever replica fails.
func TestAlterThatANodeCannotApply(t *testing.T) {
	for _, leads := range []bool{true, false} {
		runScenario(t, 3, noRepairs, func(_ *testing.T, c *scenario) {
			region := c.table("t", 1, 2)[0]
			n, followers, _ := c.roles(region)
			if !leads {
				n = followers[0]
			}
			n.change(func() { n.refusesSchemas, c.neverShrink = errors.New("too many columns"), false })
			c.alter("t", addField("a"))
			c.eventually("the status names the replica", func() bool {
				return c.statusSays("too many columns", fmt.Sprintf("metactl region migrate %s --from %d", metasrv.RegionID(region), n.id))
			})
			c.run(migrate(region, n.id, 0))
			c.awaitWrites(region)
			c.checkSchemas()
			c.eventually("the problem ends", func() bool { return !c.statusSays("schema") })
		})
	}
}

func TestAlterNeedsAbleNodes(t *testing.T) {
	for _, prepare := range []func(*datanode){asOldRelease, leaseless} {
		runScenario(t, 0, noRepairs, func(_ *testing.T, c *scenario) {
			c.join(prepare)
			c.table("t", 1, 1)
			c.wantAlterRefused("t", addField("a"), metasrv.ErrNodeLacksAbility, "datanode 1")
			c.wantFields("t", "")
		})
	}
	runScenario(t, 0, noRepairs, func(t *testing.T, c *scenario) {
		c.join(withLoadReports)
		c.table("t", 1, 1, func(r *metasrvpb.CreateRequest) { r.Schema.Options = map[string]string{"ttl": "not checked"} })
		c.wantAlterRefused("t", schema.SetOption("ttl", "7d"), metasrv.ErrNodeLacksAbility, "datanode 1")
		c.wantAlterRefused("t", schema.SetOption(catalog.OptionRCUs, "1000000"), metasrv.ErrTooFewDatanodes)
		request := clienttest.HashTable("u", 1, 1)
		must(0, schema.SetTTL(request.Schema, "7d"))(c)
		if _, err := c.createTable(request); !errors.Is(err, metasrv.ErrNodeLacksAbility) || !contains(err.Error(), "ttl", "node 1") {
			t.Errorf("a table with a ttl: %v", err)
		}
	})
}

func TestAlterByReleasedCalls(t *testing.T) {
	runScenario(t, 1, noRepairs, func(t *testing.T, c *scenario) {
		c.table("t", 1, 1)
		backup, table := c.backUp(), c.alter("t", addField("a"))
		request := &metasrvpb.AlterTableRequest{TableId: table.Id, ExpectedSchemaVersion: table.SchemaVersion, Schema: clienttest.HashTable("t", 1, 1).Schema}
		request.Schema.Options = map[string]string{"ttl": "1s"}
		must(c.operator.Catalog().AlterTable(c.ctx, request))(c)
		c.wantFields("t", "")
		c.wantAlterRefused("t", addField("b"), metasrv.ErrInvalidArgument, "AlterTable", `column 3 must be "a"`)
		renamed := must(c.operator.Catalog().RenameTable(c.ctx, &metasrvpb.RenameTableRequest{TableName: table.TableName, NewTableName: "s"}))(c).GetTable()
		c.awaitSchemas() // with column a
		request.ExpectedSchemaVersion = renamed.SchemaVersion
		request.Schema.Columns = append(request.Schema.Columns, field("a"), field("b"))
		must(c.operator.Catalog().AlterTable(c.ctx, request))(c)
		c.awaitSchemas()
		must(c.operator.Catalog().RenameTable(c.ctx, &metasrvpb.RenameTableRequest{TableName: renamed.TableName, NewTableName: "u"}))(c)
		c.awaitSchemas()
		c.restoreFrom(backup)
		c.wantFields("u", "a#3 b#4")
		if s := c.tableNamed("u").Schema; s.TtlMs != 0 || s.Options["ttl"] != "1s" {
			t.Errorf("got %v, want an option ttl without effect", s)
		}
	})
}

func TestAlterIsHiddenFromNewReplicas(t *testing.T) {
	runScenario(t, 2, noRepairs, func(t *testing.T, c *scenario) {
		region := c.table("t", 1, 1)[0]
		table, s := c.tableNamed("t"), c.tableNamed("t").Schema
		s.Columns[0], s.Columns[1] = s.Columns[1], s.Columns[0]
		must(c.operator.Catalog().AlterTable(c.ctx, &metasrvpb.AlterTableRequest{TableId: table.Id, ExpectedSchemaVersion: table.SchemaVersion, Schema: s}))(c)
		from, _, free := c.roles(region)
		c.wantEndState(c.start(migrate(region, from.id, free[0].id)), done)
		c.awaitSchemas()
	})
}
