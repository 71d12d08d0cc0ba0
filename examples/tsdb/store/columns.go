package store

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addedColumnPrefix and a column id form the SQLite name of a column that the base schema lacks.
const addedColumnPrefix = "id"

// zeroValues has a value for each SQLite type.
var zeroValues = map[string]any{"INTEGER": int64(0), "REAL": 0.0, "TEXT": "", "BLOB": []byte{}}

// mapColumns gives each column its place in the file. It fails if the file can't hold the schema,
// which happens after a Catalog.AlterTable that no datanode was told of.
func (t *table) mapColumns() error {
	t.names = make([]string, len(t.schema.GetColumns()))
	t.byID, t.byOriginalName, t.fillers = map[uint64]int{}, map[string]int{}, map[string]any{}
	for i, c := range t.schema.GetColumns() {
		t.names[i] = fmt.Sprint(addedColumnPrefix, c.GetId())
		t.byID[c.GetId()], t.byOriginalName[c.GetOriginalName()] = i, i
	}
	if t.schema.GetVersion() == 0 {
		t.byOriginalName = t.index
	}
	for position, c := range t.base.GetColumns() {
		name := baseColumnName(position)
		if !t.chunked && batch.IsRequiredColumn(t.base, c) {
			t.fillers[name] = zeroValues[sqlTypes[c.GetType()]]
		}
		if i, ok := t.indexOfLogged(c); ok {
			if now := t.schema.GetColumns()[i]; now.GetType() != c.GetType() {
				return metasrv.InvalidArgument("schema", "column %q is stored as %s, not %s", now.GetName(), c.GetType(), now.GetType())
			}
			t.names[i] = name
		}
	}
	return t.mapKey()
}

func (t *table) mapKey() error {
	base, key := t.base.GetPrimaryKey(), t.schema.GetPrimaryKey()
	n := min(len(base), len(key))
	extends := slices.Equal(base, key[:n])
	for _, name := range key[n:] {
		i := t.index[name]
		t.addedKey = append(t.addedKey, i)
		extends = extends && n > 0 && strings.HasPrefix(t.names[i], addedColumnPrefix) &&
			t.schema.GetColumns()[i].GetType() == metasrvpb.DataType_DATA_TYPE_STRING
	}
	if t.chunked && t.schema.GetTimeIndex() != t.base.GetTimeIndex() {
		return metasrv.InvalidArgument("schema", "the stored time index %q can't become %q", t.base.GetTimeIndex(), t.schema.GetTimeIndex())
	}
	if !extends {
		return metasrv.InvalidArgument("schema", "the stored primary key %q can't become %q", base, key)
	}
	return nil
}

// loggedColumn is a column of a log record or of an earlier schema. Without an id, it is from
// before the table's first change.
type loggedColumn interface {
	GetId() uint64
	GetName() string
}

// indexOfLogged returns the index of c in the schema, or false if c has been dropped.
func (t *table) indexOfLogged(c loggedColumn) (int, bool) {
	if c.GetId() == 0 {
		i, ok := t.byOriginalName[c.GetName()]
		return i, ok
	}
	i, ok := t.byID[c.GetId()]
	return i, ok
}

// checkNamesAreCurrent returns INVALID_ROUTE if a column has been dropped or renamed since the
// caller read route. A name may then mean another column.
func (t *table) checkNamesAreCurrent(route *tsdbpb.Route) error {
	known, needed := route.GetSchemaVersion(), t.schema.GetMinVersion()
	if known == 0 { // a frontend of an earlier release
		known, needed = route.GetRouteVersion(), t.schema.GetMinRouteVersion()
	}
	if known == 0 || known >= needed {
		return nil
	}
	return &kit.InvalidRouteError{
		Message: "a column was dropped or renamed", Region: metasrv.RegionID(route.GetRegionId()),
		Replica: metasrv.ReplicaID(route.GetReplicaId()), LeaderEpoch: route.GetLeaderEpoch(), RouteVersion: t.schema.GetMinRouteVersion(),
	}
}

// HasColumn reports whether the replica's schema has a column of this name.
func (r *Replica) HasColumn(name string) bool {
	_, ok := r.table.Load().index[name]
	return ok
}

// BindColumns checks the rows that a caller with the given route wants to write, and sets their
// column ids. The rows can then be stored under any later schema.
func (r *Replica) BindColumns(route *tsdbpb.Route, rows *tsdbpb.RowBatch) error {
	t := r.table.Load()
	if err := cmp.Or(t.checkNamesAreCurrent(route), batch.Check(rows, t.schema)); err != nil {
		return err
	}
	switch {
	case rows.ExpireBefore != nil:
		return metasrv.InvalidArgument("rows.expire_before", "is set only by a region leader")
	case rows.GetMerge() && t.format() == fileFormat: // a follower of an earlier release would replace
		return metasrv.InvalidArgument("rows.merge", "needs a schema with a version")
	}
	t.withColumnIDs(rows)
	return nil
}

// withColumnIDs sets the ids of the columns of rows, whose names must be current.
func (t *table) withColumnIDs(rows *tsdbpb.RowBatch) *tsdbpb.RowBatch {
	for _, c := range rows.GetColumns() {
		c.Id = t.schema.GetColumns()[t.index[c.GetName()]].GetId()
	}
	return rows
}

// IsEmpty reports whether rows belong to a record that changes nothing. Releases up to 0.4.0 may
// refuse such a record.
func IsEmpty(rows *tsdbpb.RowBatch) bool { return rows != nil && proto.Size(rows) == 0 }

// CheckRecord returns INVALID_ARGUMENT unless the replica can store the rows of a log record. The
// replica's schema must be at least as new as the record.
func (r *Replica) CheckRecord(rows *tsdbpb.RowBatch) error {
	if IsEmpty(rows) {
		return nil
	}
	t := r.table.Load()
	if t.format() == fileFormat || rows == nil {
		return batch.Check(rows, t.schema)
	}
	for _, c := range rows.GetColumns() {
		if i, ok := t.indexOfLogged(c); c.GetId() > t.schema.GetLastColumnId() || ok && t.schema.GetColumns()[i].GetType() != c.GetType() {
			return metasrv.InvalidArgument("rows", "column %q is not of schema version %d or earlier", c.GetName(), t.schema.GetVersion())
		}
	}
	return batch.CheckShape(rows)
}
