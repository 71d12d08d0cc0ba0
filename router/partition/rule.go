package partition

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MaxPartitions is the maximum number of partitions of a table.
const MaxPartitions = 4096

// New validates rule against schema, and returns its Partitioner. A nil or empty rule has one
// partition and needs no schema. An invalid rule returns an ErrInvalidArgument with a field path
// such as partition_rule.range.bounds[2].
func New(rule *metasrvpb.PartitionRule, schema *metasrvpb.TableSchema) (*Partitioner, error) {
	const field = "partition_rule"
	switch r := rule.GetRule().(type) {
	case nil:
		if len(rule.ProtoReflect().GetUnknown()) > 0 {
			return nil, metasrv.InvalidArgument(field, "has a kind that this version doesn't know")
		}
		return &Partitioner{}, nil
	case *metasrvpb.PartitionRule_Range:
		return newRange(field+".range", r.Range, schema)
	case *metasrvpb.PartitionRule_Hash:
		return newHash(field+".hash", r.Hash, schema)
	case *metasrvpb.PartitionRule_Expression:
		return newExpression(r.Expression, schema)
	}
	return nil, metasrv.InvalidArgument(field, "has a kind that this version doesn't know")
}

func newHash(field string, rule *metasrvpb.HashRule, schema *metasrvpb.TableSchema) (*Partitioner, error) {
	p, err := newWithColumns(field, rule.GetColumns(), schema)
	if err != nil {
		return nil, err
	}
	if n := rule.GetPartitions(); n < 1 || n > MaxPartitions {
		return nil, metasrv.InvalidArgument(field+".partitions", "is %d, but must be 1 to %d", n, MaxPartitions)
	}
	p.partitions = int(rule.GetPartitions())
	return p, nil
}

func newRange(field string, rule *metasrvpb.RangeRule, schema *metasrvpb.TableSchema) (*Partitioner, error) {
	p, err := newWithColumns(field, rule.GetColumns(), schema)
	if err != nil {
		return nil, err
	}
	switch n := len(rule.GetBounds()); {
	case n == 0:
		return nil, metasrv.InvalidArgument(field+".bounds",
			"is empty, so no row would belong to a partition. The last bound must be MAXVALUE")
	case n > MaxPartitions:
		return nil, metasrv.InvalidArgument(field+".bounds", "has %d bounds, at most %d are allowed", n, MaxPartitions)
	}
	for i, b := range rule.GetBounds() {
		if err := p.addBound(fmt.Sprintf("%s.bounds[%d]", field, i), b); err != nil {
			return nil, err
		}
	}
	last := len(p.bounds) - 1
	if b := p.bounds[last]; !b[0].IsMaxValue() {
		return nil, metasrv.InvalidArgument(fmt.Sprintf("%s.bounds[%d]", field, last),
			"rows from %s on would belong to no partition. The last bound must be MAXVALUE", formatTuple(b))
	}
	return p, nil
}

// newWithColumns validates the partition columns against schema, and returns a Partitioner with
// only the columns and their types set.
func newWithColumns(field string, columns []string, schema *metasrvpb.TableSchema) (*Partitioner, error) {
	if len(columns) == 0 {
		return nil, metasrv.InvalidArgument(field+".columns", "is empty")
	}
	p := &Partitioner{columns: slices.Clone(columns)}
	for i, name := range columns {
		field := fmt.Sprintf("%s.columns[%d]", field, i)
		if slices.Contains(columns[:i], name) {
			return nil, metasrv.InvalidArgument(field, "names column %q a second time", name)
		}
		at := slices.IndexFunc(schema.GetColumns(), func(c *metasrvpb.Column) bool { return c.GetName() == name })
		if at < 0 {
			return nil, metasrv.InvalidArgument(field, "the table has no column %q", name)
		}
		t := schema.GetColumns()[at].GetType()
		if t <= metasrvpb.DataType_DATA_TYPE_UNSPECIFIED || t > metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			return nil, metasrv.InvalidArgument(field, "column %q has type %s, by which rows can't be partitioned",
				name, typeName(t))
		}
		p.types, p.nullable = append(p.types, t), append(p.nullable, schema.GetColumns()[at].GetNullable())
	}
	return p, nil
}

// addBound validates bound, and appends it as the upper bound of the next partition.
func (p *Partitioner) addBound(field string, bound *metasrvpb.RangeBound) error {
	if n := len(bound.GetValues()); n != len(p.columns) {
		return metasrv.InvalidArgument(field, "has %d values for %d columns", n, len(p.columns))
	}
	values := make([]Value, len(p.columns))
	for k, m := range bound.GetValues() {
		v, err := p.boundValue(k, m)
		if err != nil {
			return metasrv.InvalidArgument(fmt.Sprintf("%s.values[%d]", field, k), "%s", err)
		}
		// Once a column of a bound is MAXVALUE, all later columns must be too. Otherwise a
		// partition such as (MAXVALUE, 1) to (MAXVALUE, 2) could never hold a row.
		if k > 0 && values[k-1].IsMaxValue() && !v.IsMaxValue() {
			return metasrv.InvalidArgument(fmt.Sprintf("%s.values[%d]", field, k),
				"is %s after MAXVALUE, but only MAXVALUE may follow", v)
		}
		values[k] = v
	}
	if i := len(p.bounds); i > 0 {
		before := p.bounds[i-1]
		switch c := compareRows(before, values); {
		case c == 0:
			return metasrv.InvalidArgument(field, "%s is the same as the previous bound, so partition %d would have no rows",
				formatTuple(values), i)
		case c > 0:
			return metasrv.InvalidArgument(field,
				"%s is lower than the previous bound %s, so rows from %s to %s would belong to two partitions",
				formatTuple(values), formatTuple(before), formatTuple(values), formatTuple(before))
		}
	}
	p.bounds = append(p.bounds, values)
	return nil
}

// boundValue decodes m, and checks that it is a valid bound for partition column k.
func (p *Partitioner) boundValue(k int, m *metasrvpb.Value) (Value, error) {
	v, err := FromProto(m)
	switch {
	case err != nil:
		return Value{}, err
	case v.IsMaxValue():
		return v, nil
	case v.IsNull():
		return Value{}, fmt.Errorf("is NULL, but no row is lower than NULL")
	case v.isNaN():
		return Value{}, fmt.Errorf("is NaN, which has no order")
	case v.kind != kind(p.types[k]):
		return Value{}, fmt.Errorf("%s has type %s, but column %q has type %s",
			v, v.kind, p.columns[k], typeName(p.types[k]))
	}
	return v, nil
}

// formatTuple formats values for messages: 'm' or ('m', 10).
func formatTuple(values []Value) string {
	if len(values) == 1 {
		return values[0].String()
	}
	s := make([]string, len(values))
	for i, v := range values {
		s[i] = v.String()
	}
	return "(" + strings.Join(s, ", ") + ")"
}
