package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Table is a snapshot of a table's definition. Callers must not modify it.
type Table struct {
	Name          metasrv.TableName
	ID            metasrv.TableID
	Schema        *metasrvpb.TableSchema
	SchemaVersion uint64
}

// Column returns the column with the given name, ignoring letter case, and its index in the schema.
// It returns nil and -1 if there is none.
func (t *Table) Column(name string) (*metasrvpb.Column, int) {
	columns := t.Schema.GetColumns()
	i := slices.IndexFunc(columns, func(c *metasrvpb.Column) bool { return c.GetName() == name })
	// The SQL engine compares names both in lower case and folded. These differ for İ, ς and µ.
	if lower := strings.ToLower(name); i < 0 {
		i = slices.IndexFunc(columns, func(c *metasrvpb.Column) bool { return strings.ToLower(c.GetName()) == lower })
	}
	if i < 0 {
		i = slices.IndexFunc(columns, func(c *metasrvpb.Column) bool { return strings.EqualFold(c.GetName(), name) })
	}
	if i < 0 {
		return nil, -1
	}
	return columns[i], i
}

// NewTable describes a table to create.
type NewTable struct {
	Name   metasrv.TableName
	Schema *metasrvpb.TableSchema
	// Rule is the partition rule, or nil for a table with a single region.
	Rule *metasrvpb.PartitionRule
	// Replicas is the number of replicas of each region. 0 means the default of the cluster.
	Replicas uint32
	// MinInSyncReplicas is the number of in-sync replicas that a write needs. 0 means the default.
	MinInSyncReplicas uint32
}

// Insert holds rows to write to one table. Each row has one value per schema column, in the storage
// types of package column.
type Insert struct {
	Table *Table
	Rows  [][]any
	// Merge makes a NULL keep the value of the stored row. It needs a schema with a version.
	Merge bool
	// Guard, if not nil, limits the changes to stored rows. The rows must then have distinct keys,
	// and an entry each in Conflicts. Write marks the refused rows there, and stores the others.
	Guard     *tsdbpb.WriteGuard
	Conflicts []bool
	// Oversized, if not nil, has an entry for each row too. Write marks the conflicts there that a
	// merge would make too large to read.
	Oversized []bool
	// TimeColumn has the time of points. A Guard with a retention policy needs it.
	TimeColumn string
	// sparse, if not nil, has the rows in place of Rows.
	sparse *sparse.Rows
}

// RowWriter stores rows, as Cluster does.
type RowWriter interface {
	Write(ctx context.Context, inserts ...Insert) error
}

// InsertFor returns an Insert of rows for w. Only a Cluster reads sparse rows, so other writers get
// them in Insert.Rows.
func InsertFor(w RowWriter, t *Table, rows *sparse.Rows) Insert {
	if _, ok := w.(*Cluster); ok {
		return Insert{Table: t, sparse: rows}
	}
	return Insert{Table: t, Rows: rows.Dense()}
}

// Condition is a filter on the stored values of one column.
type Condition struct {
	Column     string
	Comparison tsdbpb.Comparison
	// Values holds the operands, in the storage types of package column. IN takes any number, IS
	// [NOT] NULL takes none, and all other comparisons take one.
	Values []any
}

// Query specifies the columns and filters of a scan.
type Query struct {
	// Columns lists the columns to return, in order. If it is empty, each matching row is returned
	// as an empty row.
	Columns []*metasrvpb.Column
	// Conditions are combined with AND.
	Conditions []Condition
}

// RowIter iterates over the rows of a scan. Values have the storage types of package column.
type RowIter interface {
	// Next returns the next row, or io.EOF after the last row.
	Next() ([]any, error)
	// Close ends the scan and waits for its goroutines.
	Close()
}
