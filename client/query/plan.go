package query

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Plan is a Query that is checked against a table's schema. It is safe for concurrent use.
type Plan struct {
	query   Query
	columns []*metasrvpb.Column
	// groupBy, aggregated and orderBy have the terms of the query's lists.
	groupBy, aggregated, orderBy []boundTerm
}

// NewPlan returns the plan of q, or metasrv.ErrInvalidArgument. The caller must not modify q
// afterwards.
func NewPlan(schema *metasrvpb.TableSchema, q Query) (*Plan, error) {
	if q.RowsPerGroup < 0 || q.RowsPerGroup > math.MaxInt32 {
		return nil, metasrv.InvalidArgument("rows_per_group", "is %d, 0 to %d are allowed", q.RowsPerGroup, math.MaxInt32)
	}
	if len(q.Aggregates) > 0 && (len(q.OrderBy) > 0 || q.RowsPerGroup > 1 || q.WithTies) {
		return nil, metasrv.InvalidArgument("aggregates", "can't be combined with an order, or with several rows per group")
	}
	q.RowsPerGroup = max(1, q.RowsPerGroup)
	p := &Plan{query: q}
	for _, name := range q.Columns {
		i := slices.IndexFunc(schema.GetColumns(), func(c *metasrvpb.Column) bool { return c.GetName() == name })
		if i < 0 {
			return nil, metasrv.InvalidArgument("columns", "the table has no column %q", name)
		}
		p.columns = append(p.columns, schema.GetColumns()[i])
	}
	for _, t := range q.GroupBy {
		bound, err := p.bind("group_by", t)
		if err != nil {
			return nil, err
		}
		p.groupBy = append(p.groupBy, bound)
	}
	for _, a := range q.Aggregates {
		bound, err := p.bindAggregate(a)
		if err != nil {
			return nil, err
		}
		p.aggregated = append(p.aggregated, bound)
	}
	for _, k := range q.OrderBy {
		bound, err := p.bind("order_by", k.Term)
		if err != nil {
			return nil, err
		}
		p.orderBy = append(p.orderBy, bound)
	}
	return p, nil
}

// Query returns the sub-query for each region. The caller must not modify it.
func (p *Plan) Query() Query { return p.query }

// Columns returns the definitions of the query's columns. The caller must not modify them.
func (p *Plan) Columns() []*metasrvpb.Column { return p.columns }

// StateType returns the type of State.Value for aggregate i, or DATA_TYPE_UNSPECIFIED for a count.
func (p *Plan) StateType(i int) metasrvpb.DataType {
	f := p.query.Aggregates[i].Func
	if f == Count {
		return metasrvpb.DataType_DATA_TYPE_UNSPECIFIED
	}
	t := p.columns[p.aggregated[i].index].GetType()
	if f == Sum && t != metasrvpb.DataType_DATA_TYPE_FLOAT64 {
		return metasrvpb.DataType_DATA_TYPE_INT64
	}
	return t
}

// IsOrderLimit reports whether a region can answer with its first RowsPerGroup rows, sorted by the
// unrounded columns of OrderBy. A storage engine may have an index for that.
func (p *Plan) IsOrderLimit() bool {
	q := p.query
	// Rounding keeps the order, but makes ties that a later key would have to break.
	leading := q.OrderBy[:max(0, len(q.OrderBy)-1)]
	return len(q.GroupBy) == 0 && len(q.Aggregates) == 0 && !q.WithTies &&
		!slices.ContainsFunc(leading, func(k SortKey) bool { return k.Bucket > 0 || k.Float32 })
}

// boundTerm is a Term with the index of its column in a row.
type boundTerm struct {
	Term
	index int
}

// wholeRow is the index of the term that counts rows.
const wholeRow = -1

func (p *Plan) bind(field string, t Term) (boundTerm, error) {
	i := slices.Index(p.query.Columns, t.Column)
	switch {
	case i < 0:
		return boundTerm{}, metasrv.InvalidArgument(field, "%q is not among the query's columns", t.Column)
	case t.Bucket < 0, t.Bucket > 0 && p.columns[i].GetType() != metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return boundTerm{}, metasrv.InvalidArgument(field, "column %q can't have buckets of %s", t.Column, t.Bucket)
	case t.Float32 && p.columns[i].GetType() != metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return boundTerm{}, metasrv.InvalidArgument(field, "column %q is not a FLOAT64", t.Column)
	}
	return boundTerm{t, i}, nil
}

func (p *Plan) bindAggregate(a Aggregate) (boundTerm, error) {
	if a.Func < Count || a.Func > Max {
		return boundTerm{}, metasrv.InvalidArgument("aggregates", "function %d is unknown", a.Func)
	}
	if a == (Aggregate{Func: Count}) {
		return boundTerm{index: wholeRow}, nil
	}
	t, err := p.bind("aggregates", a.Term)
	if err != nil || a.Func != Sum {
		return t, err
	}
	switch p.columns[t.index].GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL, metasrvpb.DataType_DATA_TYPE_INT64,
		metasrvpb.DataType_DATA_TYPE_UINT64, metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return t, nil
	}
	return boundTerm{}, metasrv.InvalidArgument("aggregates", "column %q has no numbers to sum", a.Column)
}

func (t *boundTerm) eval(row []partition.Value) partition.Value {
	if t.index == wholeRow {
		return partition.Bool(true)
	}
	v := row[t.index]
	switch {
	case v.IsNull():
	case t.Bucket > 0:
		return partition.Timestamp(roundDown(v.Int64(), int64(t.Bucket)))
	case t.Float32:
		return partition.Float64(float64(float32(v.Float64())))
	}
	return v
}

// roundDown returns the greatest multiple of width up to n, or the least int64 if there is none.
func roundDown(n, width int64) int64 {
	rest := n % width
	if rest < 0 {
		rest += width
	}
	return max(n, math.MinInt64+rest) - rest
}

// compare orders two rows by the query's OrderBy.
func (p *Plan) compare(a, b []partition.Value) int {
	for i := range p.orderBy {
		order, _ := partition.Compare(p.orderBy[i].eval(a), p.orderBy[i].eval(b))
		if p.query.OrderBy[i].Descending {
			order = -order
		}
		if order != 0 {
			return order
		}
	}
	return 0
}
