package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// OptionMergeMode is the table option that says what a point does to a stored row with its primary
// key. With MergeLastNonNull, the row keeps the fields that the point lacks.
const (
	OptionMergeMode  = "merge_mode"
	MergeLastRow     = "last_row"
	MergeLastNonNull = "last_non_null"
)

// SetMergeMode sets OptionMergeMode in the schema of a new table.
func SetMergeMode(s *metasrvpb.TableSchema, mode string) {
	if s.Options[OptionMergeMode] = mode; mode == MergeLastNonNull {
		s.Version = 1 // keeps the table off datanodes that can't merge
	}
}

// MergesPoints reports whether t has MergeLastNonNull, and all its datanodes can merge rows.
func (t *Table) MergesPoints() bool {
	return t.Schema.GetOptions()[OptionMergeMode] == MergeLastNonNull && t.Schema.GetVersion() > 0
}

// NeedsUpgrade reports whether a request was refused because of a process of an earlier release.
func NeedsUpgrade(err error) bool {
	return errors.Is(err, metasrv.ErrNodeLacksAbility) || errors.Is(err, metasrv.ErrClusterVersion)
}

// TableChanger is a store that can change tables, as Cluster can.
type TableChanger interface {
	ChangeTable(ctx context.Context, t *Table, changes ...*metasrvpb.TableChange) (*Table, error)
}

type warnKey struct{}

// WithWarnings returns a context with which ChangeTable passes the warnings of metasrv to warn.
func WithWarnings(ctx context.Context, warn func(text string)) context.Context {
	return context.WithValue(ctx, warnKey{}, warn)
}

// ChangeTable makes all changes to t or none, and returns the result.
func (c *Cluster) ChangeTable(ctx context.Context, t *Table, changes ...*metasrvpb.TableChange) (*Table, error) {
	for _, change := range changes {
		if name := change.GetRenameTable().GetNewName(); name != "" && !strings.EqualFold(name, t.Name.Table) {
			if err := c.checkNoCaseConflict(ctx, c.Name(t.Name.Schema, name)); err != nil {
				return nil, err
			}
		}
	}
	r, err := c.route(ctx, t)
	if err == nil {
		r, err = c.changeWithinLimit(ctx, t, r, changes)
	}
	if status.Code(err) == codes.Unimplemented {
		err = metasrv.ErrClusterVersion.With("the metasrv leader runs an earlier release: upgrade all members")
	}
	if errors.Is(err, metasrv.ErrColumnExists) || errors.Is(err, metasrv.ErrColumnNotFound) {
		c.routes.Invalidate(t.Name, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("change table %s: %w", t.Name, toReadableError(err))
	}
	return tableOf(r), nil
}

func tableChangedError(t *Table) error {
	return metasrv.ErrSchemaVersionChanged.With("table %s was changed since the statement began: repeat it", t.Name)
}

// lostColumns returns the names of the columns of t that are dropped or renamed in r.
func lostColumns(t *Table, r *client.TableRoute) map[string]bool {
	if r.Schema.GetVersion() == t.Schema.GetVersion() {
		return nil
	}
	names, lost := map[uint64]string{}, map[string]bool{}
	for i, c := range r.Schema.GetColumns() {
		names[tableschema.ColumnID(r.Schema, i)] = c.GetName()
	}
	for i, c := range t.Schema.GetColumns() {
		if names[tableschema.ColumnID(t.Schema, i)] != c.GetName() {
			lost[c.GetName()] = true
		}
	}
	return lost
}

// checkQueryFits returns an error if q, which was made for t, names a column that r has lost.
func checkQueryFits(t *Table, r *client.TableRoute, q *tsdbpb.QueryRequest) error {
	lost := lostColumns(t, r)
	if slices.ContainsFunc(batch.QueriedColumns(q), func(name string) bool { return lost[name] }) {
		return tableChangedError(t)
	}
	return nil
}

// fitRows returns rows of in as they are sent with route r. It fails if they have a value in a
// column that r has lost.
func fitRows(in Insert, r *client.TableRoute, rows *tsdbpb.RowBatch) (*tsdbpb.RowBatch, error) {
	lost := lostColumns(in.Table, r)
	fitted := &tsdbpb.RowBatch{RowCount: rows.GetRowCount(), Merge: in.Merge}
	for _, c := range rows.GetColumns() {
		if !lost[c.GetName()] {
			fitted.Columns = append(fitted.Columns, c)
			continue
		}
		for row := range int(rows.GetRowCount()) {
			if !batch.IsNull(c, row) {
				return nil, tableChangedError(in.Table)
			}
		}
	}
	return fitted, nil
}
