package points

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxChangeAttempts limits how often one write asks for columns while others change the table.
const maxChangeAttempts = 8

// convertAddingColumns converts points to rows of t, after it has added the columns that they need.
func (w Writer) convertAddingColumns(ctx context.Context, t *cluster.Table, points []Point) (*rowBuilder, error) {
	name := t.Name
	for range maxChangeAttempts {
		r := convert(ctx, t, points)
		if len(r.unfit) == 0 {
			return r, nil
		}
		c := newColumnCollector(t.Schema.GetColumns())
		var waiting []Point
		for _, p := range r.unfit {
			if err := c.add(p); err != nil {
				r.refuse(err, p)
			} else {
				waiting = append(waiting, p)
			}
		}
		changer, ok := w.Store.(cluster.TableChanger)
		if !ok || len(waiting) == 0 {
			r.refuseUnfit(errors.ErrUnsupported, waiting)
			return r, nil
		}
		var err error
		t, err = changer.ChangeTable(ctx, t, c.changes(len(r.keyColumns) > 0)...)
		switch {
		case errors.Is(err, metasrv.ErrColumnExists): // another writer has added it with another type
			t, err = w.Store.Table(ctx, name)
		case isRefusal(err):
			r.refuseUnfit(err, waiting)
			return r, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, metasrv.ErrNotReady.With("table %s keeps changing: try again", name)
}

// refuseUnfit refuses points whose columns can't be added because of err.
func (r *rowBuilder) refuseUnfit(err error, points []Point) {
	for _, p := range points {
		i := slices.IndexFunc(p.Values, func(v Value) bool { return r.indexOf(v.Name) < 0 })
		r.refuse(fmt.Errorf("table %s has no column %q, and it can't be added: %w", r.table.Name.Table, p.Values[i].Name, err), p)
	}
}

// columnCollector collects the columns that a table lacks.
type columnCollector struct {
	// existing and added are keyed by names in lower case. added has each name's first value.
	existing map[string]bool
	added    map[string]Value
}

func newColumnCollector(existing []*metasrvpb.Column) *columnCollector {
	c := &columnCollector{existing: map[string]bool{}, added: map[string]Value{}}
	for _, column := range existing {
		c.existing[strings.ToLower(column.GetName())] = true
	}
	return c
}

// add adds the new columns of a point. If one of them is invalid, it adds none.
func (c *columnCollector) add(p Point) error {
	var fresh []Value
	for _, v := range p.Values {
		key := strings.ToLower(v.Name)
		first, known := c.added[key]
		switch {
		case c.existing[key]:
		case !known:
			if err := metasrv.ValidateColumnName("column", v.Name); err != nil {
				return err
			}
			fresh = append(fresh, v)
		case v.IsTag != first.IsTag:
			return fmt.Errorf("%q is a tag and a field", v.Name)
		case columnFor(v).GetType() != columnFor(first).GetType():
			return fmt.Errorf("field %q is %s here and %s before", v.Name, v.kind(), first.kind())
		}
	}
	if len(c.existing)+len(c.added)+len(fresh) > cluster.MaxColumns {
		return fmt.Errorf("the table would have more than %d columns", cluster.MaxColumns)
	}
	for _, v := range fresh {
		c.added[strings.ToLower(v.Name)] = v
	}
	return nil
}

// columns returns the new columns, sorted by name.
func (c *columnCollector) columns() (tags, fields []*metasrvpb.Column) {
	for _, v := range slices.SortedFunc(maps.Values(c.added), func(a, b Value) int { return strings.Compare(a.Name, b.Name) }) {
		if v.IsTag {
			tags = append(tags, columnFor(v))
		} else {
			fields = append(fields, columnFor(v))
		}
	}
	return tags, fields
}

// changes returns the changes that add the new columns. Tags extend the primary key, if any.
func (c *columnCollector) changes(hasKey bool) (changes []*metasrvpb.TableChange) {
	tags, fields := c.columns()
	for i, column := range slices.Concat(tags, fields) {
		isKey := hasKey && i < len(tags)
		column.Nullable = !isKey
		change := tableschema.EnsureColumn(column)
		change.GetAddColumn().PrimaryKey = isKey
		changes = append(changes, change)
	}
	return changes
}

func columnFor(v Value) *metasrvpb.Column {
	if v.IsTag {
		return &metasrvpb.Column{Name: v.Name, Type: metasrvpb.DataType_DATA_TYPE_STRING, NativeType: tagType}
	}
	c := &metasrvpb.Column{Name: v.Name, Nullable: true}
	switch v.Value.(type) {
	case bool:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_BOOL, "tinyint(1)"
	case int64:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_INT64, "bigint"
	case uint64:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_UINT64, "bigint unsigned"
	case float64:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_FLOAT64, "double"
	default:
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_STRING, "text"
	}
	return c
}
