package points

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// foldCase returns the same text for all names that strings.EqualFold takes as equal.
func foldCase(name string) string {
	return strings.Map(func(r rune) rune {
		for unicode.SimpleFold(r) > r {
			r = unicode.SimpleFold(r)
		}
		return r
	}, name)
}

// columnKey returns the same text for all names that cluster.Table.Column takes as equal.
func columnKey(name string) string { return foldCase(strings.ToLower(name)) }

// columnCollector collects the columns that a table lacks.
type columnCollector struct {
	// existing counts the table's columns. It is 0 for a new table, which gets one for the time.
	existing int
	// added has the first value of each name, by columnKey.
	added map[string]Value
	types typeCache
}

// add adds columns for the values of a point. If one of them is invalid, it adds none.
func (c *columnCollector) add(ctx context.Context, values []Value) error {
	var fresh []Value
	for _, v := range values {
		column := columnFor(v)
		if _, err := convertValue(ctx, v, column, c.types.of(column)); err != nil {
			return fmt.Errorf("%q: %w", v.Name, err)
		}
		switch first, known := c.added[columnKey(v.Name)]; {
		case !known:
			if err := metasrv.ValidateColumnName(fmt.Sprintf("name %.40q", v.Name), v.Name); err != nil {
				return err
			}
			fresh = append(fresh, v)
		case v.IsTag != first.IsTag:
			return fmt.Errorf("%q is a tag and a field", v.Name)
		case column.GetType() != columnFor(first).GetType():
			return fmt.Errorf("field %q is %s here and %s before", v.Name, v.kind(), first.kind())
		}
	}
	if max(1, c.existing)+len(c.added)+len(fresh) > cluster.MaxColumns {
		return fmt.Errorf("the table would have more than %d columns", cluster.MaxColumns)
	}
	for _, v := range fresh {
		c.added[columnKey(v.Name)] = v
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
		c.Type, c.NativeType = metasrvpb.DataType_DATA_TYPE_STRING, textFieldType
	}
	return c
}
