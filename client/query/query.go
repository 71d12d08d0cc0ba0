// Package query runs a query where the rows are. It plans a sub-query for the regions of a table,
// and merges their results. It knows neither SQL nor the protocol of the datanodes.
//
// A frontend calls [Plan.Run]. Each datanode filters its rows, and passes them through a [Reducer]
// for the same [Query].
package query

import (
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv/router/partition"
)

// Query puts rows into groups, and keeps the first rows or the aggregates of each group:
//
//	GROUP BY               GroupBy, Aggregates
//	DISTINCT               GroupBy
//	ORDER BY with LIMIT    OrderBy, RowsPerGroup
//	latest row of a series GroupBy, OrderBy
type Query struct {
	// Columns are the columns of the input and of the result. They include the columns of all
	// terms.
	Columns []string
	// GroupBy defines the groups. NULL equals NULL. Without terms, all rows are one group. An input
	// without rows has no group.
	GroupBy []Term
	// Aggregates are computed for each group. They can't be combined with the fields below.
	Aggregates []Aggregate
	// OrderBy sorts the rows within a group.
	OrderBy []SortKey
	// RowsPerGroup is the number of rows to keep of each group. 0 means 1.
	RowsPerGroup int
	// WithTies also keeps the rows that sort equal to the last kept row.
	WithTies bool
}

// Row is a row of a table. In the result of a query with aggregates, it is an arbitrary row of a
// group, and stands for that group.
type Row struct {
	// Values has a value for each of Query.Columns. They are not rounded, and never NaN.
	Values []partition.Value
	// States has a state for each of Query.Aggregates, or none if the row stands only for itself.
	States []State
}

// Term is the value of a column, optionally rounded.
type Term struct {
	Column string
	// Bucket, if positive, rounds a TIMESTAMP down to a multiple of Bucket since 1970.
	Bucket time.Duration
	// Float32 rounds a FLOAT64 to single precision.
	Float32 bool
}

// SortKey sorts by one term in the order of partition.Compare, so NULL is the least value.
type SortKey struct {
	Term
	Descending bool
}

// Aggregate applies a function to a term. Count with the zero Term counts rows.
type Aggregate struct {
	Func Func
	Term
}

// String returns the term as in "bucket(ts, 1h0m0s)".
func (t Term) String() string {
	switch {
	case t.Bucket > 0:
		return fmt.Sprintf("bucket(%s, %s)", t.Column, t.Bucket)
	case t.Float32:
		return "float32(" + t.Column + ")"
	case t.Column == "":
		return "*"
	}
	return t.Column
}

// String returns the key as in "ts desc".
func (k SortKey) String() string {
	if k.Descending {
		return k.Term.String() + " desc"
	}
	return k.Term.String()
}

// String returns the aggregate as in "sum(v)".
func (a Aggregate) String() string { return fmt.Sprintf("%s(%s)", a.Func, a.Term) }

// String describes the query as in "first 1 by ts desc for each host".
func (q Query) String() string {
	text := join(q.Aggregates)
	if text == "" {
		text = fmt.Sprint("first ", max(1, q.RowsPerGroup))
	}
	if q.WithTies {
		text += " with ties"
	}
	if len(q.OrderBy) > 0 {
		text += " by " + join(q.OrderBy)
	}
	if len(q.GroupBy) > 0 {
		text += " for each " + join(q.GroupBy)
	}
	return text
}

func join[T fmt.Stringer](list []T) string {
	texts := make([]string, len(list))
	for i, item := range list {
		texts[i] = item.String()
	}
	return strings.Join(texts, ", ")
}
