package catalog

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Position is a cursor into a list of tables that is sorted by name and then by id. The zero value
// is before all tables.
type Position struct {
	Name metasrv.TableName
	ID   metasrv.TableID
}

// String formats p for ParsePosition.
func (p Position) String() string {
	return strings.Join([]string{p.Name.Catalog, p.Name.Schema, p.Name.Table, strconv.FormatUint(uint64(p.ID), 10)}, "/")
}

// ParsePosition parses the result of Position.String. It returns false if s is invalid.
func ParsePosition(s string) (Position, bool) {
	parts := strings.Split(s, "/")
	if len(parts) != 4 {
		return Position{}, false
	}
	id, err := strconv.ParseUint(parts[3], 10, 64)
	name := metasrv.TableName{Catalog: parts[0], Schema: parts[1], Table: parts[2]}
	return Position{name, metasrv.TableID(id)}, err == nil && name.Validate() == nil
}

// Position returns the pagination cursor that points at t.
func (t StoredTable) Position() Position { return Position{t.Name, t.ID} }

func comparePositions(a, b Position) int {
	return cmp.Or(compareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// After yields the tables after position, sorted by name and then by id. Callers must still filter
// them with Matches. Tables are read lazily, except for aborted and dropped tables. Iteration
// stops after the first error, which may come from Check.
func (f Filter) After(v state.View, position Position) iter.Seq2[StoredTable, error] {
	return func(yield func(StoredTable, error) bool) {
		retired, err := f.retiredTablesAfter(v, position)
		if err != nil {
			yield(StoredTable{}, err)
			return
		}
		for table, err := range f.scanByName(v, position.Name) {
			if err != nil {
				yield(table, err)
				return
			}
			if comparePositions(table.Position(), position) <= 0 {
				continue
			}
			for ; len(retired) > 0 && comparePositions(retired[0].Position(), table.Position()) < 0; retired = retired[1:] {
				if !yield(retired[0], nil) {
					return
				}
			}
			if !yield(table, nil) {
				return
			}
		}
		for _, table := range retired {
			if !yield(table, nil) {
				return
			}
		}
	}
}

// retiredTablesAfter returns the selected aborted and dropped tables after position, sorted. Such
// tables are rare, so it loads them all.
func (f Filter) retiredTablesAfter(v state.View, position Position) ([]StoredTable, error) {
	if err := f.Check(v); err != nil || !f.AllStates && !f.Retained {
		return nil, err
	}
	var tables []StoredTable
	err := forEachRetiredTable(v, func(id metasrv.TableID) error {
		table, err := GetStoredTable(v, id)
		if err == nil && f.Matches(table) && comparePositions(table.Position(), position) > 0 {
			tables = append(tables, table)
		}
		return err
	})
	slices.SortFunc(tables, func(a, b StoredTable) int { return comparePositions(a.Position(), b.Position()) })
	return tables, err
}

// scanByName yields the CREATING and PUBLIC tables in name order, starting at from. Iteration stops
// after the first error.
func (f Filter) scanByName(v state.View, from metasrv.TableName) iter.Seq2[StoredTable, error] {
	return func(yield func(StoredTable, error) bool) {
		in := func(catalog, schema, name string) bool {
			prefix := nameKey(metasrv.TableName{Catalog: catalog, Schema: schema})
			for key, value := range v.Ascend(prefix+name, prefixEnd(prefix)) {
				var table StoredTable
				id, err := decodeID(key, value)
				if err == nil {
					table, err = GetStoredTable(v, id)
				}
				if !yield(table, err) || err != nil {
					return false
				}
			}
			return true
		}
		if f.Retained {
			return
		}
		if f.Schema != "" {
			in(f.Catalog, f.Schema, from.Table)
			return
		}
		if from.Schema != "" && !in(from.Catalog, from.Schema, from.Table) {
			return
		}
		for schema, err := range SchemasAfter(v, f.Catalog, from.Catalog, from.Schema) {
			if err != nil {
				yield(StoredTable{}, err)
				return
			}
			if !in(schema.CatalogName, schema.SchemaName, "") {
				return
			}
		}
	}
}
