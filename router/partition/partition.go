package partition

import (
	"sort"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Partitioner maps rows to partitions according to a validated rule. It is immutable and safe for
// concurrent use.
type Partitioner struct {
	columns  []string
	types    []metasrvpb.DataType
	nullable []bool
	// bounds holds each partition's exclusive upper bound for a range rule, with one value per
	// column.
	bounds [][]Value
	// partitions is the number of partitions of a hash rule, 0 for other rules.
	partitions int
	// expressions and tree are set for an expression rule.
	expressions []*metasrvpb.PartitionExpression
	tree        tree
}

// IsRange reports whether the rule is a range rule, whose partitions are in the order of their
// rows.
func (p *Partitioner) IsRange() bool { return len(p.bounds) > 0 }

// Len returns the number of partitions, at least 1.
func (p *Partitioner) Len() int {
	switch {
	case p.partitions > 0:
		return p.partitions
	case len(p.bounds) > 0:
		return len(p.bounds)
	}
	return max(1, len(p.expressions))
}

// Columns returns the names of the partition columns in the order of the rule. It returns none if
// there is no rule. The caller must not modify the result.
func (p *Partitioner) Columns() []string { return p.columns }

// Find returns the partition of a row, given its partition column values in the order of Columns.
// If a value doesn't fit its column's type, it returns an ErrInvalidArgument that names the column.
func (p *Partitioner) Find(values ...Value) (int, error) {
	if len(values) != len(p.columns) {
		return 0, metasrv.InvalidArgument("", "%d values for %d partition columns", len(values), len(p.columns))
	}
	var buf [4]Value
	row := buf[:0]
	for i, v := range values {
		converted, err := p.coerce(i, v)
		if err != nil {
			return 0, err
		}
		row = append(row, converted)
	}
	return p.find(row), nil
}

// coerce converts v to the type of partition column i. It returns ErrInvalidArgument unless the
// conversion is exact.
func (p *Partitioner) coerce(i int, v Value) (Value, error) {
	converted, f := convert(v, p.types[i])
	switch {
	case v.isNaN():
		return Value{}, metasrv.InvalidArgument(p.columns[i], "NaN has no order, so it belongs to no partition")
	case f != exactFit:
		return Value{}, metasrv.InvalidArgument(p.columns[i], "%s %s does not fit type %s", v.kind, v, typeName(p.types[i]))
	}
	return converted, nil
}

// find returns the partition of row, whose values must already be converted to the column types.
func (p *Partitioner) find(row []Value) int {
	switch {
	case p.partitions > 0:
		return int(hash(row) % uint64(p.partitions))
	case len(p.bounds) > 0:
		return sort.Search(len(p.bounds), func(i int) bool { return compareRows(row, p.bounds[i]) < 0 })
	}
	return p.tree.find(row)
}

func compareRows(a, b []Value) int {
	for i := range a {
		if c := compareValues(a[i], b[i]); c != 0 {
			return c
		}
	}
	return 0
}

// Part has the rows of a batch that belong to one partition.
type Part struct {
	Partition int
	// Rows has indexes into the batch, in ascending order.
	Rows []int
}

// Split groups the rows of a batch by partition, in the order of the partitions. It omits
// partitions without rows. columns has the names of the values in each row, and must include the
// partition columns. If a value is invalid, Split returns ErrInvalidArgument with the row and the
// column.
func (p *Partitioner) Split(columns []string, rows [][]Value) ([]Part, error) {
	at, err := p.columnIndexes(columns)
	if err != nil {
		return nil, err
	}
	of := make([][]int, p.Len())
	key := make([]Value, len(at))
	for i, row := range rows {
		if len(row) != len(columns) {
			return nil, metasrv.InvalidArgument("", "row %d has %d values for %d columns", i, len(row), len(columns))
		}
		for k, pos := range at {
			if key[k], err = p.coerce(k, row[pos]); err != nil {
				return nil, withRowIndex(i, err)
			}
		}
		n := p.find(key)
		of[n] = append(of[n], i)
	}
	var parts []Part
	for n, rows := range of {
		if len(rows) > 0 {
			parts = append(parts, Part{Partition: n, Rows: rows})
		}
	}
	return parts, nil
}

// columnIndexes returns the indexes of the partition columns in columns.
func (p *Partitioner) columnIndexes(columns []string) ([]int, error) {
	position := make(map[string]int, len(columns))
	for i, c := range columns {
		if _, twice := position[c]; twice {
			return nil, metasrv.InvalidArgument(c, "the column is given twice")
		}
		position[c] = i
	}
	at := make([]int, len(p.columns))
	for k, c := range p.columns {
		i, ok := position[c]
		if !ok {
			return nil, metasrv.InvalidArgument(c, "the partition column is missing in the rows")
		}
		at[k] = i
	}
	return at, nil
}

func withRowIndex(i int, err error) error {
	e, ok := err.(*metasrv.Error) //nolint:errorlint // coerce returns it unwrapped
	if !ok {
		return err
	}
	return metasrv.InvalidArgument(e.Field, "row %d: %s", i, e.Message)
}
