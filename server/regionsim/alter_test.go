package regionsim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// firstAlter is the number of the first event that schedule.addAlters adds.
const firstAlter = 300

// schemaHistory is what the checks remember about the columns of all tables. c.mu guards it.
type schemaHistory struct {
	// added counts the added columns. Each has its number as its comment.
	added int
	// comments has the comment of each column by its table and id.
	comments map[[2]uint64]string
	// used has the newest schema under which a write to each table was acknowledged.
	used map[uint64]*metasrvpb.TableSchema
}

func field(name string) *metasrvpb.Column {
	return &metasrvpb.Column{Name: name, Type: metasrvpb.DataType_DATA_TYPE_INT64, Nullable: true}
}

// addAlters adds events of the kind alter, from their own random stream. It skips half of the
// schedules with earlier releases, which refuse them.
func (s *schedule) addAlters(chosen []faultKind) {
	r := rand.New(rand.NewPCG(s.seed, firstAlter))
	at := slices.IndexFunc(chosen, func(k faultKind) bool { return k.name == "alter" })
	if at < 0 || (s.version != 0 || s.releasedNodes) && r.IntN(2) == 0 {
		return
	}
	for i := range 4 + r.IntN(10) {
		s.events = slices.Insert(s.events, r.IntN(len(s.events)), event{number: firstAlter + i, kind: chosen[at], seed: r.Uint64()})
	}
}

// alter changes a table up to ten times. It uses few names, so that they change their meaning.
func (f *fault) alter() {
	id := f.region().table
	for range 1 + f.random.IntN(10) {
		table, err := catalog.GetPublicTable(f.quorum.View(), metasrv.TableID(id))
		if err != nil {
			return
		}
		change := f.randomChange(table.Schema)
		f.ask(fmt.Sprintf("change table %d: %v", id, change), func(ctx context.Context, _ metasrvpb.ClusterClient) error {
			resp, err := f.operator.Catalog().ChangeTable(ctx, &metasrvpb.ChangeTableRequest{TableName: table.Name, TableId: id, Changes: []*metasrvpb.TableChange{change}})
			f.mu.Lock()
			defer f.mu.Unlock()
			f.checkColumnIDs(resp.GetTable())
			return err
		})
		f.pause(f.upTo(time.Second))
	}
}

func (f *fault) randomChange(s *metasrvpb.TableSchema) *metasrvpb.TableChange {
	name := fmt.Sprint("c", f.random.IntN(4))
	change, kind := schema.EnsureColumn(field(name)), f.random.IntN(8)
	switch exists := slices.ContainsFunc(s.GetColumns(), func(c *metasrvpb.Column) bool { return c.Name == name }); {
	case kind == 0:
		return schema.SetOption("color", name)
	case kind == 1:
		change = schema.EnsureKeyColumn("tag_" + name)
	case exists && kind < 5:
		return schema.RenameColumn(name, fmt.Sprint("c", f.random.IntN(4)))
	case exists:
		return schema.DropColumn(name)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.schemas.added++
	change.GetAddColumn().Column.Comment = fmt.Sprint(f.schemas.added)
	return change
}

// SetTable also checks that no dropped column comes back to a replica.
func (s modelStore) SetTable(_ context.Context, region metasrv.RegionID, table *metasrvpb.Table) error {
	return s.locked(func() error {
		r := s.disk.replicas[uint64(region)]
		if err := cmp.Or(s.checkWritable(), s.n.refusesSchemas); err != nil || r == nil {
			return cmp.Or(err, kit.ErrNotFound)
		}
		s.n.c.checkColumnIDs(table)
		if c := revivedColumn(r.table.GetSchema(), table.Schema); c != nil {
			s.n.c.problem("region %d: node %d gets the dropped column %v back", region, s.n.id, c)
		}
		r.table = table
		return nil
	})
}

// revivedColumn returns a column of next that old has dropped, or nil.
func revivedColumn(old, next *metasrvpb.TableSchema) *metasrvpb.Column {
	for _, c := range next.GetColumns() {
		if c.Id != 0 && c.Id <= old.GetLastColumnId() && !slices.ContainsFunc(old.Columns, func(o *metasrvpb.Column) bool { return o.Id == c.Id }) {
			return c
		}
	}
	return nil
}

// checkColumnIDs checks that no id has belonged to another column. c.mu is held.
func (c *cluster) checkColumnIDs(table *metasrvpb.Table) {
	if c.schemas.comments == nil {
		c.schemas.comments = map[[2]uint64]string{}
	}
	for _, column := range table.GetSchema().GetColumns() {
		key := [2]uint64{table.Id, column.Id}
		if comment, known := c.schemas.comments[key]; known && comment != column.Comment {
			c.problem("table %d: the id of column %v was used before", table.Id, column)
		}
		c.schemas.comments[key] = column.Comment
	}
}

// checkSchemaOfWrite checks an acknowledged write that was stored under the schema s: each replica
// with the write has s, and s has no column that an earlier write lacked. c.mu is held.
func (g *region) checkSchemaOfWrite(w attempt, s *metasrvpb.TableSchema) {
	c := g.c
	if s.GetVersion() == 0 {
		return
	}
	for _, id := range g.nodesWith(w.at) {
		if has := c.node(id).disk.replicas[g.id].table.GetSchema().GetVersion(); has < s.Version {
			c.problem("region %d: node %d has a write of schema version %d, but only version %d", g.id, id, s.Version, has)
		}
	}
	if c.schemas.used == nil {
		c.schemas.used = map[uint64]*metasrvpb.TableSchema{}
	}
	if old := c.schemas.used[g.table]; s.Version > old.GetVersion() {
		if column := revivedColumn(old, s); column != nil && !c.hasAcceptedLoss(g.table) {
			c.problem("table %d: the dropped column %v is written again", g.table, column)
		}
		c.schemas.used[g.table] = s
	}
}

// hasAcceptedLoss reports whether any region of a table was given up. c.mu is held.
func (c *cluster) hasAcceptedLoss(table uint64) bool {
	return slices.ContainsFunc(c.regions, func(g *region) bool { return g.table == table && g.lossAccepted && !g.wasChecked })
}

// schemaMismatches lists the in-sync replicas of running nodes that lack their table's schema, and
// the tables that have lost a schema with acknowledged writes.
func (c *cluster) schemaMismatches() (found []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range readPlan(c.quorum.View()).tables {
		complete := !c.hasAcceptedLoss(t.Table.Id)
		for _, region := range t.Route.GetRegions() {
			complete = complete && region.LeaderReplicaId != 0
			for _, planned := range region.Replicas {
				n := c.node(planned.NodeId)
				if r := n.disk.replicas[region.RegionId]; r != nil && planned.InSync && n.canLead(r.region) && !proto.Equal(r.table.GetSchema(), catalog.ReplicaSchema(t.Table)) {
					found = append(found, fmt.Sprintf("region %d: node %d has the schema %v, metasrv has %v", r.region, n.id, r.table.GetSchema(), catalog.ReplicaSchema(t.Table)))
				}
			}
		}
		if used := c.schemas.used[t.Table.Id]; complete && t.Table.Schema.GetVersion() < used.GetVersion() {
			found = append(found, fmt.Sprintf("table %d has lost schema version %d", t.Table.Id, used.Version))
		}
	}
	return found
}

// checkSchemas records the schemaMismatches of a healed cluster.
func (c *cluster) checkSchemas() { c.checkEventuallyNone(c.schemaMismatches) }

// checkEventuallyNone records the mismatches that don't go away.
func (c *cluster) checkEventuallyNone(mismatches func() []string) {
	found := mismatches()
	// A node that has served without metasrv may have been reconnected only this moment.
	for began := time.Now(); len(found) > 0 && time.Since(began) < waitLimit && c.pause(time.Second); {
		found = mismatches()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, text := range found {
		c.problem("%s", text)
	}
}
