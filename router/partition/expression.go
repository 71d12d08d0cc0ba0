package partition

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// MaxExpressionColumns is the maximum number of columns of an expression rule.
	MaxExpressionColumns = 8
	// maxCheckSteps limits the time and memory for checking an expression rule. It must never be
	// lowered, because stored rules must stay valid.
	maxCheckSteps = 1 << 17

	expressionField = "partition_rule.expression"

	opEqual          = metasrvpb.PartitionOperator_PARTITION_OPERATOR_EQUAL
	opNotEqual       = metasrvpb.PartitionOperator_PARTITION_OPERATOR_NOT_EQUAL
	opLess           = metasrvpb.PartitionOperator_PARTITION_OPERATOR_LESS
	opLessOrEqual    = metasrvpb.PartitionOperator_PARTITION_OPERATOR_LESS_OR_EQUAL
	opGreater        = metasrvpb.PartitionOperator_PARTITION_OPERATOR_GREATER
	opGreaterOrEqual = metasrvpb.PartitionOperator_PARTITION_OPERATOR_GREATER_OR_EQUAL
)

// box is a set of rows of one partition, with an interval for each column.
type box struct {
	partition int
	intervals []interval
}

// expressionCheck builds the tree of an expression rule, and so finds its gaps and overlaps.
type expressionCheck struct {
	*Partitioner
	steps int
}

func newExpression(rule *metasrvpb.ExpressionRule, schema *metasrvpb.TableSchema) (*Partitioner, error) {
	if n := len(rule.GetColumns()); n > MaxExpressionColumns {
		return nil, metasrv.InvalidArgument(expressionField+".columns", "has %d columns, at most %d are allowed", n, MaxExpressionColumns)
	}
	p, err := newWithColumns(expressionField, rule.GetColumns(), schema)
	if err != nil {
		return nil, err
	}
	if n := len(rule.Partitions); n < 1 || n > MaxPartitions {
		return nil, metasrv.InvalidArgument(expressionField, "has %d partitions, but must have 1 to %d", n, MaxPartitions)
	}
	p.expressions = rule.Partitions
	c := &expressionCheck{Partitioner: p}
	var boxes []*box
	for i, e := range rule.Partitions {
		before := len(boxes)
		for _, term := range e.GetAnyOf() {
			more, err := c.boxesOf(i, term)
			if err != nil {
				return nil, err
			}
			boxes = append(boxes, more...)
		}
		if len(boxes) == before {
			return nil, metasrv.InvalidArgument(expressionField, "partition %d (%.200s) would have no rows", i, p.Name(i))
		}
	}
	if p.tree, err = c.build(boxes, nil); err != nil {
		return nil, err
	}
	return p, nil
}

func (c *expressionCheck) spend(steps int) error {
	if c.steps += steps; c.steps > maxCheckSteps {
		return metasrv.InvalidArgument(expressionField, "is too complex to check. Use fewer columns, or fewer different values")
	}
	return nil
}

// domain returns all values that column k can have.
func (p *Partitioner) domain(k int) interval {
	if p.nullable[k] {
		return interval{Null(), MaxValue()}
	}
	return interval{minValue(p.types[k]), MaxValue()}
}

// boxesOf returns the rows that match term, as boxes that are not empty.
func (c *expressionCheck) boxesOf(partition int, term *metasrvpb.PartitionTerm) ([]*box, error) {
	boxes := []*box{{partition: partition}}
	for k := range c.columns {
		boxes[0].intervals = append(boxes[0].intervals, c.domain(k))
	}
	for _, comparison := range term.GetAllOf() {
		k, matching, err := c.intervalsOf(comparison)
		if err != nil {
			return nil, metasrv.InvalidArgument(expressionField, "partition %d: %s", partition, err)
		}
		var next []*box
		for _, b := range boxes {
			for _, in := range matching {
				if in = in.intersect(b.intervals[k]); !in.isEmpty() {
					next = append(next, &box{partition, slices.Replace(slices.Clone(b.intervals), k, k+1, in)})
				}
			}
		}
		boxes = next
		if err := c.spend(max(1, len(boxes))); err != nil {
			return nil, err
		}
	}
	return boxes, c.spend(1)
}

// intervalsOf returns the column of a comparison, and its matching values.
func (p *Partitioner) intervalsOf(c *metasrvpb.PartitionComparison) (k int, _ []interval, _ error) {
	if k = slices.Index(p.columns, c.GetColumn()); k < 0 {
		return 0, nil, fmt.Errorf("%q is not a partition column", c.GetColumn())
	}
	v, err := FromProto(c.GetValue())
	if err != nil {
		return 0, nil, err
	}
	if v.isNaN() || !v.IsNull() && v.kind != kind(p.types[k]) {
		return 0, nil, fmt.Errorf("%s %s is not a value of column %q, which has type %s", v.kind, v, c.Column, typeName(p.types[k]))
	}
	switch next := successor(v, p.types[k]); c.GetOp() {
	case opEqual:
		return k, []interval{{v, next}}, nil
	case opNotEqual:
		return k, []interval{{Null(), v}, {next, MaxValue()}}, nil
	case opLess:
		return k, []interval{{Null(), v}}, nil
	case opLessOrEqual:
		return k, []interval{{Null(), next}}, nil
	case opGreater:
		return k, []interval{{next, MaxValue()}}, nil
	case opGreaterOrEqual:
		return k, []interval{{v, MaxValue()}}, nil
	}
	return 0, nil, fmt.Errorf("the operator %d is unknown", c.GetOp())
}

// build returns the tree for the rows whose first columns are in path. boxes are the boxes with
// such rows, sorted by partition.
func (c *expressionCheck) build(boxes []*box, path []interval) (tree, error) {
	k := len(path)
	if k == len(c.columns) {
		return c.leaf(boxes, path)
	}
	ends := []Value{c.domain(k).lower}
	for _, b := range boxes {
		ends = append(ends, b.intervals[k].lower, b.intervals[k].upper)
	}
	t := cutAt(ends)
	within := make([][]*box, len(t.children))
	for _, b := range boxes {
		from, to := t.childFrom(b.intervals[k].lower), t.childFrom(b.intervals[k].upper)
		if err := c.spend(to - from); err != nil {
			return t, err
		}
		for i := from; i < to; i++ {
			within[i] = append(within[i], b)
		}
	}
	for i := range t.children {
		child, err := c.build(within[i], append(path, t.interval(i)))
		if err != nil {
			return t, err
		}
		t.children[i].children, t.children[i].partition = child.children, child.partition
	}
	return newBranch(t.children), nil
}

// leaf returns an error with an example row, unless boxes belong to exactly one partition.
func (c *expressionCheck) leaf(boxes []*box, path []interval) (tree, error) {
	if len(boxes) == 0 {
		return tree{}, metasrv.InvalidArgument(expressionField, "the row (%s) would belong to no partition", c.exampleRow(path))
	}
	first, last := boxes[0].partition, boxes[len(boxes)-1].partition
	if first != last {
		return tree{}, metasrv.InvalidArgument(expressionField, "the row (%s) would belong to two partitions: %d (%.200s) and %d (%.200s)",
			c.exampleRow(path), first, c.Name(first), last, c.Name(last))
	}
	return tree{partition: first}, nil
}

func (c *expressionCheck) exampleRow(path []interval) string {
	values := make([]string, len(path))
	for k, in := range path {
		values[k] = c.columns[k] + " = " + in.example(c.types[k]).String()
	}
	return strings.Join(values, ", ")
}
