package reconcile

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
)

// maxSchemaDelay is how long a node may take for a schema without saying why.
const maxSchemaDelay = 30 * time.Second

// SchemaFailure describes a replica that doesn't store its table's schema. Region is 0 for none.
type SchemaFailure struct {
	Region metasrv.RegionID
	// Reason is human-readable.
	Reason string
}

// schemaDiff is how the schemas of a node's replicas differ from the schema of their table.
type schemaDiff struct {
	ahead bool
	// behind is the first region with an older schema, or 0. It has had version since that time.
	behind  metasrv.RegionID
	version uint64
	since   time.Time
}

func newSchemaDiff(replicas reports.List, a *ComparisonResult, arrived time.Time) schemaDiff {
	return schemaDiff{ahead: a.SchemaAhead, behind: a.SchemaBehind, version: replicas.ForRegion(a.SchemaBehind).NewestSchema(), since: arrived}
}

// inherit keeps the time of prev, unless the node has made progress.
func (d *schemaDiff) inherit(prev schemaDiff) {
	if d.behind == prev.behind && d.version == prev.version {
		d.since = prev.since
	}
}

// markOtherSchemasDirty marks the tables for which the node reports another schema version than
// expected, because the digest doesn't cover it.
func (c *Node) markOtherSchemasDirty() {
	tables := c.assignedTables
	for i := range c.reported.Replicas {
		table := c.reported.Replicas[i].Region.Table()
		for len(tables) > 0 && tables[0].id < table {
			tables = tables[1:]
		}
		if len(tables) > 0 && tables[0].id == table && tables[0].schemaVersion != c.reported.Replicas[i].SchemaVersion {
			c.AddDirtyTables(table)
		}
	}
}

// updateSchemaFailure finds the lowest region that doesn't store its schema.
func (c *Node) updateSchemaFailure(now time.Time) {
	c.SchemaFailure = SchemaFailure{}
	for _, d := range c.differences {
		region := d.schema.behind
		if region == 0 || c.SchemaFailure.Region != 0 && c.SchemaFailure.Region < region {
			continue
		}
		if reason := c.reported.SchemaErrors[region]; reason != "" {
			c.SchemaFailure = SchemaFailure{region, reason}
		} else if now.Sub(d.schema.since) > maxSchemaDelay {
			c.SchemaFailure = SchemaFailure{region, "it has reported no progress for " + maxSchemaDelay.String()}
		}
	}
}

// TablesWithNewerSchemas returns the tables whose newest schema the state lacks.
func (c *Node) TablesWithNewerSchemas() (tables []metasrv.TableID) {
	for table, d := range c.differences {
		if d.schema.ahead {
			tables = append(tables, table)
		}
	}
	return tables
}
