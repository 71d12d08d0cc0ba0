package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	"github.com/metasrv/metasrv/examples/tsdb/internal/rowsize"
)

// These constants estimate the memory for a table of a write, and for a name in one of its maps.
const (
	tableBytes = 16 << 10
	nameBytes  = 256
)

// target is a table to which a write has points.
type target struct {
	name metasrv.TableName
	// policy is the retention policy of the first point.
	policy string
	// table is nil if the table doesn't exist.
	table *cluster.Table
	// tableErr refuses all points, and columnErr the points with new columns. optionErr is the
	// reason why the options of the guard can't be set.
	tableErr, columnErr, optionErr error
	// conflicts marks the rows that region leaders have refused. It is nil before they are sent.
	// oversized marks those of them that would become too large.
	conflicts, oversized []bool

	// The other fields belong to one pass over the points. builder and guard may be nil.
	builder *rowBuilder
	guard   *collisionGuard
	missing *columnCollector
	// accepted counts the points that became rows.
	accepted int
}

// beginPass forgets all points. With replace, any point may replace the row with its key.
func (t *target) beginPass(replace bool) {
	t.builder, t.guard, t.missing, t.accepted = nil, nil, &columnCollector{added: map[string]Value{}, types: typeCache{}}, 0
	if t.table == nil {
		return
	}
	t.missing.existing = len(t.table.Schema.GetColumns())
	t.builder, t.tableErr = newRowBuilder(t.table)
	if t.tableErr == nil && !replace {
		t.guard = newCollisionGuard(t.builder, t.policy, t.optionErr)
	}
}

// add converts p to a row, or records the columns that p needs. An error refuses p.
func (t *target) add(ctx context.Context, p Point) error {
	switch {
	case t.tableErr != nil:
		return t.tableErr
	case t.table != nil:
	case slices.ContainsFunc(p.Values, func(v Value) bool { return strings.EqualFold(v.Name, timeColumn) }):
		return fmt.Errorf("%q is the column for the time of points", timeColumn)
	case !slices.ContainsFunc(p.Values, func(v Value) bool { return !v.IsTag }):
		return errors.New("the point has no field")
	default:
		return t.missing.add(ctx, p.Values)
	}
	row, unknown, err := t.builder.convert(ctx, p)
	switch {
	case err != nil:
		return err
	case len(unknown) > 0 && t.columnErr != nil:
		return fmt.Errorf("table %s has no column %.255q, and it can't be added: %w", t.name.Table, unknown[0].Name, t.columnErr)
	case len(unknown) > 0:
		return t.missing.add(ctx, unknown)
	case t.guard != nil:
		if err := t.guard.admit(p, row); err != nil && t.isMarked(t.conflicts, row) {
			return displacedError{err}
		} else if err != nil {
			return err
		}
	}
	t.builder.rows.Put(row, true)
	switch {
	case t.isMarked(t.oversized, row):
		return rowsize.ErrTooLarge
	case t.isMarked(t.conflicts, row):
		return t.guard.refusal(t.guard.rule, p, row)
	}
	t.accepted++
	return nil
}

// displacedError refuses a point because of an earlier point that a region leader has refused.
type displacedError struct{ error }

// isMarked reports whether marks, which may be nil, has true for the row with the key of row.
func (t *target) isMarked(marks []bool, row sparse.Row) bool {
	if marks == nil {
		return false
	}
	at, found := t.builder.rows.Find(row)
	return found && marks[at]
}

// isComplete reports whether the table has the columns and options that its points need.
func (t *target) isComplete() bool {
	if len(t.missing.added) > 0 {
		return false
	}
	return t.guard == nil || t.optionErr != nil || len(t.guard.options) == 0
}

func (t *target) hasConflicts() bool { return slices.Contains(t.conflicts, true) }

// memoryBytes returns the memory that the points of this pass use.
func (t *target) memoryBytes() int {
	bytes := tableBytes + nameBytes*len(t.missing.added)
	if t.builder != nil {
		bytes += t.builder.rows.MemoryBytes() + nameBytes*len(t.builder.indexByName)
	}
	return bytes
}

// extend makes the first change that t needs: it creates the table, adds the missing columns, or
// sets the missing options.
func (w Writer) extend(ctx context.Context, t *target) (err error) {
	if t.table == nil {
		if t.table, err = w.getOrCreateTable(ctx, w.inferTable(t.name, t.missing), t.policy); isRefusal(err) {
			t.tableErr, err = err, nil
		}
		return err
	}
	var changed *cluster.Table
	refusal := &t.optionErr
	if len(t.missing.added) > 0 {
		refusal = &t.columnErr
		changed, err = w.changeTable(ctx, t.table, t.missing.changes(len(t.table.Schema.GetPrimaryKey()) > 0))
	} else {
		changed, err = w.changeTable(ctx, t.table, t.guard.options)
	}
	switch {
	case errors.Is(err, metasrv.ErrColumnExists): // another writer has added it with another type
		t.table, err = w.Store.Table(ctx, t.name)
	case isRefusal(err):
		*refusal, err = err, nil
	default:
		t.table = changed
	}
	return err
}
