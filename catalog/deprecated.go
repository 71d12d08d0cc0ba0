package catalog

import (
	"iter"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error {
	return RestoreHook(tx)
}

// Place is the former name of Position.
//
// Deprecated: Use Position.
type Place = Position

// ParsePlace is the former name of ParsePosition.
//
// Deprecated: Use ParsePosition.
func ParsePlace(s string) (Position, bool) {
	return ParsePosition(s)
}

// CatalogsBehind is the former name of CatalogsAfter.
//
// Deprecated: Use CatalogsAfter.
func CatalogsBehind(v state.View, name string) iter.Seq2[*storagepb.CatalogRecord, error] {
	return CatalogsAfter(v, name)
}

// SchemasBehind is the former name of SchemasAfter.
//
// Deprecated: Use SchemasAfter.
func SchemasBehind(v state.View, onlyCatalog, catalog, schema string) iter.Seq2[*storagepb.SchemaRecord, error] {
	return SchemasAfter(v, onlyCatalog, catalog, schema)
}

// StoredBehind is the former name of StoredAfter.
//
// Deprecated: Use StoredAfter.
func StoredBehind(v state.View, id metasrv.TableID) iter.Seq2[StoredTable, error] {
	return StoredAfter(v, id)
}

// Present is the former name of InitialEvents.
//
// Deprecated: Use InitialEvents.
func Present(v state.View) iter.Seq2[*metasrvpb.CatalogEvent, error] {
	return InitialEvents(v)
}

// Takes is the former name of Matches.
//
// Deprecated: Use Matches.
func (f Filter) Takes(t StoredTable) bool {
	return f.Matches(t)
}

// Behind is the former name of After.
//
// Deprecated: Use After.
func (f Filter) Behind(v state.View, position Position) iter.Seq2[StoredTable, error] {
	return f.After(v, position)
}

// Place is the former name of Position.
//
// Deprecated: Use Position.
func (t StoredTable) Place() Position {
	return t.Position()
}

// PageTables returns one page of the selected tables, decoded and sorted by id. It returns at most
// limit tables, and scans at most MaxScanned. The cursor "after" is the last id of the previous
// page; "next" is the cursor for the following page, or 0 at the end. It returns the errors of
// Check.
//
// Deprecated: Use StoredAfter and Filter.Matches.
func PageTables(v state.View, f Filter, after metasrv.TableID, limit int) (records []*storagepb.TableRecord, next metasrv.TableID, err error) {
	if err := f.Check(v); err != nil {
		return nil, 0, err
	}
	scanned := 0
	for table, err := range StoredAfter(v, after) {
		if err != nil {
			return nil, 0, err
		}
		if len(records) == limit || scanned == MaxScanned {
			return records, after, nil
		}
		scanned++
		after = table.ID
		if f.Matches(table) {
			record, err := GetTable(v, table.ID)
			if err != nil {
				return nil, 0, err
			}
			records = append(records, record)
		}
	}
	return records, 0, nil
}

// Stored is the former name of GetStoredTable.
//
// Deprecated: Use GetStoredTable.
func Stored(v state.View, id metasrv.TableID) (StoredTable, error) { return GetStoredTable(v, id) }

// Reserving is the former name of TablesWithReservations.
//
// Deprecated: Use TablesWithReservations.
func Reserving(v state.View) iter.Seq[metasrv.TableID] { return TablesWithReservations(v) }

// ThroughputAfter is the former name of ThroughputForAlter.
//
// Deprecated: Use ThroughputForAlter.
func ThroughputAfter(field string, options map[string]string, value []byte) (Throughput, error) {
	return ThroughputForAlter(field, options, value)
}

// ForEach is the former name of PerRegion.
//
// Deprecated: Use PerRegion.
func (t Throughput) ForEach(regions int) Throughput { return t.PerRegion(regions) }

// ValidateAltered is the former name of ValidateAlteredSchema.
//
// Deprecated: Use ValidateAlteredSchema.
func ValidateAltered(field string, schema *metasrvpb.TableSchema) error {
	return ValidateAlteredSchema(field, schema)
}

// CheckLimits is like CheckOptions, but returns ErrClusterVersion in place of ErrNotReady.
//
// Deprecated: Use CheckOptions.
func CheckLimits(v state.View, options map[string]string, value []byte) error {
	_, err := checkOptions(v, options, decodeOptions(value))
	return err
}
