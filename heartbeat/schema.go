package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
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

func newSchemaDiff(replicas regionReports, a *ComparisonResult, arrived time.Time) schemaDiff {
	return schemaDiff{ahead: a.SchemaAhead, behind: a.SchemaBehind, version: replicas.forRegion(a.SchemaBehind).newestSchema(), since: arrived}
}

// inherit keeps the time of prev, unless the node has made progress.
func (d *schemaDiff) inherit(prev schemaDiff) {
	if d.behind == prev.behind && d.version == prev.version {
		d.since = prev.since
	}
}

func (r regionReports) newestSchema() (version uint64) {
	for i := range r {
		version = max(version, r[i].SchemaVersion)
	}
	return version
}

// markOtherSchemasDirty marks the tables for which the node reports another schema version than
// expected, because the digest doesn't cover it. ns.mu is held.
func (ns *nodeState) markOtherSchemasDirty() {
	tables := ns.assignedTables
	for i := range ns.reports {
		table := ns.reports[i].Region.Table()
		for len(tables) > 0 && tables[0].id < table {
			tables = tables[1:]
		}
		if len(tables) > 0 && tables[0].id == table && tables[0].schemaVersion != ns.reports[i].SchemaVersion {
			ns.addDirtyTables(table)
		}
	}
}

// recordSchemaErrors keeps the schema_error of the reported replicas. ns.mu is held.
func (ns *nodeState) recordSchemaErrors(stats []*metasrvpb.RegionStat, full bool) {
	if full {
		ns.schemaErrors = nil
	}
	for _, s := range stats {
		region := metasrv.RegionID(s.GetRegionId())
		if delete(ns.schemaErrors, region); s.GetSchemaError() == "" || len(ns.schemaErrors) >= maxInstructionFailures {
			continue
		}
		if ns.schemaErrors == nil {
			ns.schemaErrors = map[metasrv.RegionID]string{}
		}
		ns.schemaErrors[region] = truncateFailureMessage(s.GetSchemaError())
	}
}

// updateSchemaFailure finds the lowest region that doesn't store its schema. ns.mu is held.
func (ns *nodeState) updateSchemaFailure(now time.Time) {
	ns.schemaFailure = SchemaFailure{}
	for _, d := range ns.differences {
		region := d.schema.behind
		if region == 0 || ns.schemaFailure.Region != 0 && ns.schemaFailure.Region < region {
			continue
		}
		if reason := ns.schemaErrors[region]; reason != "" {
			ns.schemaFailure = SchemaFailure{region, reason}
		} else if now.Sub(d.schema.since) > maxSchemaDelay {
			ns.schemaFailure = SchemaFailure{region, "it has reported no progress for " + maxSchemaDelay.String()}
		}
	}
}

// tablesWithNewerSchemas returns the tables whose newest schema the state lacks. ns.mu is held.
func (ns *nodeState) tablesWithNewerSchemas() (tables []metasrv.TableID) {
	for table, d := range ns.differences {
		if d.schema.ahead {
			tables = append(tables, table)
		}
	}
	return tables
}
