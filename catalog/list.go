package catalog

import (
	"cmp"
	"errors"
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Filter selects which tables are listed.
type Filter struct {
	// Catalog and Schema select the tables of one catalog or schema. An empty value selects all. If
	// Schema is set, Catalog must be set too.
	Catalog, Schema string
	// AllStates includes tables that are not PUBLIC.
	AllStates bool
	// Retained selects only RETAINED tables. Their catalog and schema need not exist.
	Retained bool
}

// MaxScanned is the maximum number of tables that are read for one page.
const MaxScanned = 10_000

// Check returns ErrCatalogNotFound or ErrSchemaNotFound if the catalog or the schema of the filter
// does not exist. It returns ErrInvalidArgument if the filter has a schema without a catalog.
func (f Filter) Check(v state.View) error {
	_, err := f.nameIndexPrefix(v)
	if f.Retained && (errors.Is(err, metasrv.ErrCatalogNotFound) || errors.Is(err, metasrv.ErrSchemaNotFound)) {
		return nil
	}
	return err
}

// Matches reports whether the filter selects t.
func (f Filter) Matches(t StoredTable) bool {
	inState := f.AllStates || t.State == metasrvpb.TableState_TABLE_STATE_PUBLIC
	if f.Retained {
		inState = t.State == metasrvpb.TableState_TABLE_STATE_RETAINED
	}
	return inState && (f.Catalog == "" || t.Name.Catalog == f.Catalog) && (f.Schema == "" || t.Name.Schema == f.Schema)
}

// forEachRetiredTable calls add with the id of each aborted or dropped table. These tables are
// not in the name index.
func forEachRetiredTable(v state.View, add func(metasrv.TableID) error) error {
	for id, err := range RetainedIDs(v, 0, NoDeadline) {
		if err == nil {
			err = add(id)
		}
		if err != nil {
			return err
		}
	}
	for id, err := range PendingIDs(v) {
		if err == nil && !keepsNameReserved(StateIn(TableValue(v, id))) {
			err = add(id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nameIndexPrefix returns the key prefix of the selected tables in the name index.
func (f Filter) nameIndexPrefix(v state.View) (string, error) {
	switch {
	case f.Catalog == "" && f.Schema == "":
		return namePrefix, nil
	case f.Catalog == "":
		return "", metasrv.InvalidArgument("catalog_name", "is empty, but schema_name is %q", f.Schema)
	case f.Schema == "":
		_, err := GetCatalog(v, f.Catalog)
		return namePrefix + f.Catalog + "/", err
	}
	_, err := GetSchema(v, f.Catalog, f.Schema)
	return namePrefix + f.Catalog + "/" + f.Schema + "/", err
}

func compareNames(a, b metasrv.TableName) int {
	return cmp.Or(strings.Compare(a.Catalog, b.Catalog), strings.Compare(a.Schema, b.Schema), strings.Compare(a.Table, b.Table))
}

// ListTables returns the selected tables, decoded and sorted by name and then by id. It returns the
// errors of Check.
func ListTables(v state.View, f Filter) ([]*storagepb.TableRecord, error) {
	var records []*storagepb.TableRecord
	for table, err := range f.After(v, Position{}) {
		if err == nil && !f.Matches(table) {
			continue
		}
		var record *storagepb.TableRecord
		if err == nil {
			record, err = GetTable(v, table.ID)
		}
		if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
	return records, nil
}
