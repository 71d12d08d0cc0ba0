package store

import (
	"math"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxFilterValues limits the values in a query's filters, to stay below SQLite's limit on bound
// parameters.
const maxFilterValues = 30_000

var operators = map[tsdbpb.Comparison]string{
	tsdbpb.Comparison_COMPARISON_EQ: "=",
	tsdbpb.Comparison_COMPARISON_NE: "<>",
	tsdbpb.Comparison_COMPARISON_LT: "<",
	tsdbpb.Comparison_COMPARISON_LE: "<=",
	tsdbpb.Comparison_COMPARISON_GT: ">",
	tsdbpb.Comparison_COMPARISON_GE: ">=",
}

// querySQL translates q to an SQLite statement, its arguments and the result columns. User-supplied
// names and values never appear in the statement text.
func (t *table) querySQL(q *tsdbpb.QueryRequest) (string, []any, []*metasrvpb.Column, error) {
	var columns []*metasrvpb.Column
	var names []string
	for _, name := range q.GetColumns() {
		i, ok := t.index[name]
		if !ok {
			return "", nil, nil, unknownColumnError("columns", name)
		}
		columns, names = append(columns, t.schema.GetColumns()[i]), append(names, t.names[i])
	}
	if len(names) == 0 {
		names = []string{"1"}
	}
	var sql strings.Builder
	sql.WriteString("SELECT " + strings.Join(names, ", ") + " FROM " + t.source())
	where, args, err := t.whereSQL(q.GetFilters())
	if err != nil {
		return "", nil, nil, err
	}
	sql.WriteString(where)
	for i, o := range q.GetOrder() {
		column, ok := t.index[o.GetColumn()]
		if !ok {
			return "", nil, nil, unknownColumnError("order", o.GetColumn())
		}
		if i == 0 {
			sql.WriteString(" ORDER BY ")
		} else {
			sql.WriteString(", ")
		}
		sql.WriteString(t.names[column])
		if o.GetDescending() {
			sql.WriteString(" DESC")
		}
	}
	if limit := q.GetLimit(); limit > 0 {
		sql.WriteString(" LIMIT ?")
		args = append(args, int64(min(limit, math.MaxInt64)))
	}
	return sql.String(), args, columns, nil
}

func unknownColumnError(field, name string) error {
	return metasrv.InvalidArgument(field, "the table has no column %q", name)
}

func (t *table) whereSQL(filters []*tsdbpb.Filter) (string, []any, error) {
	var conditions []string
	var args []any
	for _, f := range filters {
		i, ok := t.index[f.GetColumn()]
		if !ok {
			return "", nil, unknownColumnError("filters", f.GetColumn())
		}
		var values []any
		for _, v := range f.GetValues() {
			literal, err := batch.Literal(v, t.schema.GetColumns()[i].GetType())
			if err != nil {
				return "", nil, err
			}
			values = append(values, toSQL(literal))
		}
		condition, err := conditionSQL(t.names[i], f, len(values))
		if err != nil {
			return "", nil, err
		}
		conditions, args = append(conditions, condition), append(args, values...)
	}
	switch {
	case len(args) > maxFilterValues:
		return "", nil, metasrv.InvalidArgument("filters", "have %d values, at most %d are allowed", len(args), maxFilterValues)
	case len(conditions) == 0:
		return "", args, nil
	}
	return " WHERE " + strings.Join(conditions, " AND "), args, nil
}

func conditionSQL(column string, f *tsdbpb.Filter, values int) (string, error) {
	wrong := func(want string) error {
		return metasrv.InvalidArgument("filters", "%s on column %q has %d values, %s wanted",
			f.GetComparison(), f.GetColumn(), values, want)
	}
	switch c := f.GetComparison(); c {
	case tsdbpb.Comparison_COMPARISON_IN:
		return column + " IN (" + strings.TrimSuffix(strings.Repeat("?,", values), ",") + ")", nil
	case tsdbpb.Comparison_COMPARISON_IS_NULL, tsdbpb.Comparison_COMPARISON_IS_NOT_NULL:
		if values != 0 {
			return "", wrong("none")
		}
		if c == tsdbpb.Comparison_COMPARISON_IS_NULL {
			return column + " IS NULL", nil
		}
		return column + " IS NOT NULL", nil
	default:
		operator, ok := operators[c]
		if !ok {
			return "", metasrv.InvalidArgument("filters", "comparison %d is unknown", c)
		}
		if values != 1 {
			return "", wrong("one")
		}
		return column + " " + operator + " ?", nil
	}
}
