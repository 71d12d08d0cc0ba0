package points

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/sparse"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// These table options record that the primary key doesn't identify the points of a table. So later
// points are checked too, on all frontends.
const (
	// optionTagPrefix and a column id mark a column outside the key that holds a tag.
	optionTagPrefix = "tag_column_"
	// optionAmbiguous marks a table with points that differ from their rows in the letter case of a
	// name, or that have a field in a text column of the key. Rows don't record these differences.
	optionAmbiguous = "ambiguous_points"
)

// One scan for stored rows has the keys of lookupRows rows, and at most lookupColumns filters.
const (
	lookupRows    = 128
	lookupColumns = 32
)

// collisionGuard refuses a point that would overwrite another series, field or time.
type collisionGuard struct {
	*rowBuilder
	// stored has the stored rows, or is nil before they are read.
	stored *sparse.Rows
	// identifying has the columns outside the key that hold a tag or the time.
	identifying []int
	// ambiguous means that no point may change a value.
	ambiguous bool
	// changes sets the options that the accepted points need.
	changes []*metasrvpb.TableChange
	earlier sparse.Row
}

func newCollisionGuard(r *rowBuilder, stored *sparse.Rows) *collisionGuard {
	options := r.table.Schema.GetOptions()
	g := &collisionGuard{rowBuilder: r, stored: stored, ambiguous: options[optionAmbiguous] != ""}
	for i := range r.table.Schema.GetColumns() {
		if !r.rows.IsKey(i) && (i == r.timeColumn || options[g.tagOption(i)] != "") {
			g.identifying = append(g.identifying, i)
		}
	}
	return g
}

func (g *collisionGuard) tagOption(column int) string {
	return optionTagPrefix + strconv.FormatUint(tableschema.ColumnID(g.table.Schema, column), 10)
}

// isActive reports whether different points may have the same key.
func (g *collisionGuard) isActive() bool { return g != nil && (g.ambiguous || len(g.identifying) > 0) }

// put adds the row of p, unless it collides with a stored row or with an earlier point.
func (g *collisionGuard) put(p Point, row sparse.Row) error {
	identifying, ambiguous := g.identifying, g.ambiguous || p.Table != g.table.Name.Table
	for _, v := range p.Values {
		i := g.indexOf(v.Name)
		_, isText := v.Value.(string)
		ambiguous = ambiguous || v.Name != g.column(i).GetName() || isText && !v.IsTag && g.rows.IsKey(i)
		if v.IsTag && !g.rows.IsKey(i) && !slices.Contains(identifying, i) {
			identifying = append(identifying, i)
		}
	}
	if !ambiguous && len(identifying) == 0 {
		g.rows.Put(row, true)
		return nil
	}
	if err := g.putChecked(row, identifying, ambiguous); err != nil {
		return err
	}
	for _, i := range identifying[len(g.identifying):] {
		g.changes = append(g.changes, tableschema.SetOption(g.tagOption(i), "true"))
	}
	if ambiguous && !g.ambiguous {
		g.changes = append(g.changes, tableschema.SetOption(optionAmbiguous, "true"))
	}
	g.identifying, g.ambiguous = identifying, ambiguous
	return nil
}

func (g *collisionGuard) putChecked(row sparse.Row, identifying []int, ambiguous bool) error {
	inWrite, err := g.check(g.rows, row, identifying, ambiguous)
	if err != nil {
		return err
	}
	isStored, err := g.check(g.stored, row, identifying, ambiguous)
	if err != nil {
		return err
	}
	if ambiguous && isStored && !inWrite {
		g.rows.Put(g.earlier, true) // keeps the other fields, whatever the merge mode
	}
	g.rows.Put(row, true)
	return nil
}

// check looks for the key of row in rows, and leaves the row that it finds in g.earlier.
func (g *collisionGuard) check(rows *sparse.Rows, row sparse.Row, identifying []int, ambiguous bool) (found bool, err error) {
	if rows == nil {
		return false, nil
	}
	at, found := rows.Find(row)
	if !found {
		return false, nil
	}
	g.earlier = rows.Compact(at, g.earlier)
	for _, i := range identifying {
		if rows.Value(g.earlier, i) != rows.Value(row, i) {
			return true, fmt.Errorf("the point would overwrite a row with another %q, which is not in the primary key of table %s",
				g.column(i).GetName(), g.table.Name.Table)
		}
	}
	for _, c := range row {
		if old := rows.Value(g.earlier, c.Column); ambiguous && !old.IsNull() && old != c.Value {
			return true, fmt.Errorf("the point would overwrite a value of %q that may belong to another series or field: "+
				"table %s gets names in another letter case, or a field in its primary key", g.column(c.Column).GetName(), g.table.Name.Table)
		}
	}
	return true, nil
}

// rowReader is the part of cluster.Cluster with which a write checks stored rows.
type rowReader interface {
	LockKeys(ctx context.Context, rows map[*cluster.Table]*sparse.Rows) (unlock func(), err error)
	Scan(ctx context.Context, t *cluster.Table, q cluster.Query) (cluster.RowIter, error)
}

// readStored returns the stored rows that have the keys of r.rows, and charges their memory.
func (r *rowBuilder) readStored(ctx context.Context, reader rowReader, charge func(bytes int) error) (*sparse.Rows, error) {
	stored := sparse.New(r.table.Schema)
	for first := 0; first < r.rows.Len(); first += lookupRows {
		scan, err := reader.Scan(ctx, r.table, r.lookup(first, min(first+lookupRows, r.rows.Len())))
		if err != nil {
			return nil, err
		}
		for err == nil {
			err = r.readRow(scan, stored, charge)
		}
		if scan.Close(); !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	return stored, nil
}

func (r *rowBuilder) readRow(scan cluster.RowIter, stored *sparse.Rows, charge func(bytes int) error) error {
	values, err := scan.Next()
	if err != nil {
		return err
	}
	if r.buffer, err = stored.FromDense(values, r.buffer); err != nil {
		return err
	}
	_, wanted := r.rows.Find(r.buffer)
	if _, known := stored.Find(r.buffer); known || !wanted {
		return nil
	}
	before := stored.MemoryBytes()
	stored.Put(r.buffer, false)
	return charge(stored.MemoryBytes() - before)
}

// lookup returns a query whose result includes the keys of the rows from first up to end.
func (r *rowBuilder) lookup(first, end int) cluster.Query {
	q, key := cluster.Query{Columns: r.table.Schema.GetColumns()}, r.table.Schema.GetPrimaryKey()
	for _, name := range key[:min(len(key), lookupColumns)] {
		in, seen := cluster.Condition{Column: name, Comparison: tsdbpb.Comparison_COMPARISON_IN}, map[partition.Value]bool{}
		for i := first; i < end; i++ {
			r.buffer = r.rows.Row(i, r.buffer)
			if v := r.rows.Value(r.buffer, r.indexOf(name)); !seen[v] {
				seen[v], in.Values = true, append(in.Values, sparse.Stored(v))
			}
		}
		q.Conditions = append(q.Conditions, in)
	}
	return q
}
