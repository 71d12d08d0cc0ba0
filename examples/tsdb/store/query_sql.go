package store

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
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

// fragment is a part of an SQLite statement, with its arguments. The names and strings of users
// never appear in its text.
type fragment struct {
	text string
	args []any
	// isCached is true for a whole statement that should stay prepared.
	isCached bool
}

// compose replaces each %s in format by the next part.
func compose(format string, parts ...fragment) (f fragment) {
	for _, part := range parts {
		before, after, _ := strings.Cut(format, "%s")
		f.text, f.args, format = f.text+before+part.text, append(f.args, part.args...), after
	}
	f.text += format
	return f
}

func joinFragments(parts []fragment, separator string) fragment {
	return compose(strings.TrimPrefix(strings.Repeat(separator+"%s", len(parts)), separator), parts...)
}

// condition is a filter of a query. test follows the column, as in "> ?".
type condition struct {
	column     int
	comparison tsdbpb.Comparison
	test       fragment
}

// selection has the columns, the filters and the order of a query.
type selection struct {
	*projection
	table      *table
	conditions []condition
	order      []*tsdbpb.Order
}

// querySQL translates q to an SQLite statement. With a reduction, it selects at least the rows that
// decide the result.
func (t *table) querySQL(ctx context.Context, f *sqliteFile, q *tsdbpb.QueryRequest) (fragment, *projection, error) {
	s, err := t.newSelection(q)
	if err != nil {
		return fragment{}, nil, err
	}
	ends, err := s.endsToSeek(ctx, f, q)
	if err != nil {
		return fragment{}, nil, err
	}
	statement := s.scanSQL()
	if ends != nil {
		if seek := s.seekSQL(ends); len(seek.args) <= maxFilterValues {
			statement = seek
			statement.isCached = len(seek.text) <= maxCachedStatementBytes
		}
	}
	if limit := q.GetLimit(); limit > 0 {
		statement.text += fmt.Sprint(" LIMIT ", min(limit, math.MaxInt64))
	}
	return statement, s.projection, nil
}

func unknownColumnError(field, name string) error {
	return metasrv.InvalidArgument(field, "the table has no column %q", name)
}

func (t *table) newSelection(q *tsdbpb.QueryRequest) (*selection, error) {
	p, err := t.project(q.GetColumns())
	if err != nil {
		return nil, err
	}
	s, count := &selection{projection: p, table: t, order: q.GetOrder()}, 0
	for _, o := range s.order {
		if _, ok := t.index[o.GetColumn()]; !ok {
			return nil, unknownColumnError("order", o.GetColumn())
		}
	}
	for _, f := range q.GetFilters() {
		i, ok := t.index[f.GetColumn()]
		if !ok {
			return nil, unknownColumnError("filters", f.GetColumn())
		}
		var values []any
		for _, v := range f.GetValues() {
			literal, err := batch.Literal(v, t.schema.GetColumns()[i].GetType())
			if err != nil {
				return nil, err
			}
			values = append(values, toSQL(literal))
		}
		test, err := testSQL(f, len(values))
		if err != nil {
			return nil, err
		}
		s.conditions, count = append(s.conditions, condition{i, f.GetComparison(), fragment{text: test, args: values}}), count+len(values)
	}
	if count > maxFilterValues {
		return nil, metasrv.InvalidArgument("filters", "have %d values, at most %d are allowed", count, maxFilterValues)
	}
	return s, nil
}

// scanSQL selects all rows that pass the filters.
func (s *selection) scanSQL() fragment {
	t := s.table
	source, bounds, byChunks := t.source(), "true", false
	switch {
	case !t.chunked:
	case s.prefersTimeIndex():
		source = "data INDEXED BY data_time CROSS JOIN chunks NOT INDEXED ON id = chunk"
	default:
		source, bounds = t.rowsByKeySQL(), t.betweenSQL(s.timeRange())
		if byChunks = len(t.addedKey) == 0; byChunks {
			bounds += " AND " + s.noAddedKeySQL()
		}
	}
	return compose(s.selectSQL()+" FROM "+source+" WHERE "+bounds+" AND %s"+s.orderSQL(byChunks), s.where(t.valueSQL))
}

// noAddedKeySQL returns a condition for a table without added key columns. It lets SQLite search
// the times in chunks_key, if filters list the rest of the key. Otherwise a unary plus avoids a
// sort.
func (s *selection) noAddedKeySQL() string {
	if slices.ContainsFunc(s.table.chunkKey(), func(name string) bool { return name != addedKeyColumn && s.allowedValues(name) == nil }) {
		return "+" + addedKeyColumn + " = x''"
	}
	return addedKeyColumn + " = x''"
}

// prefersTimeIndex chooses the index for a scan of a chunked file. SQLite has no statistics.
func (s *selection) prefersTimeIndex() bool {
	t := s.table
	first, at := t.chunkKey()[0], t.timeColumn()
	sortsBy := func(name string) bool { return len(s.order) > 0 && t.names[t.index[s.order[0].GetColumn()]] == name }
	hasRange := func(name string) bool {
		return s.allowedValues(name) != nil || s.hasFilter(name, condition.isLowerBound) && s.hasFilter(name, condition.isUpperBound)
	}
	switch {
	case s.allowedValues(first) != nil:
		return false
	case t.baseKey()[0] == at:
		return true
	case hasRange(first):
		return false
	}
	return hasRange(at) || sortsBy(at) || s.hasFilter(at, condition.isBound) && !sortsBy(first)
}

// orderSQL returns the clause ORDER BY, or "". With byChunks, it sorts the times of one series by
// their chunks first. That is the same order, and SQLite finds it in chunks_key.
func (s *selection) orderSQL(byChunks bool) string {
	if len(s.order) == 0 {
		return ""
	}
	t := s.table
	var terms, sorted []string
	varies := func(name string) bool { return !slices.Contains(sorted, name) && len(s.allowedValues(name)) != 1 }
	for _, o := range s.order {
		value, direction := t.valueSQL(t.index[o.GetColumn()]), ""
		if o.GetDescending() {
			direction = " DESC"
		}
		if sorted = append(sorted, value); byChunks && value == t.timeColumn() && !slices.ContainsFunc(t.baseKey(), varies) {
			terms = append(terms, addedKeyColumn+direction, "max_time"+direction, "min_time"+direction)
		}
		terms = append(terms, value+direction)
	}
	return " ORDER BY " + commaList(terms)
}

// rowsByKeySQL returns the operand of FROM that reads the base segment in the order of its key.
func (t *table) rowsByKeySQL() string {
	const data = "data INDEXED BY sqlite_autoindex_data_1"
	if t.chunked {
		return "chunks INDEXED BY chunks_key CROSS JOIN " + data + " ON chunk = id"
	}
	return data
}

// betweenSQL returns the condition that restricts rowsByKeySQL to a range of seriesTime.
func (t *table) betweenSQL(from, to string) string {
	between := t.names[t.seriesTime()] + " BETWEEN " + from + " AND " + to
	if t.chunked {
		between += " AND max_time >= " + from + " AND min_time <= " + to
	}
	return between
}

// where returns the conjunction of the filters. valueSQL gives the expression for a column.
func (s *selection) where(valueSQL func(column int) string) fragment {
	parts := []fragment{{text: "true"}}
	for _, c := range s.conditions {
		parts = append(parts, compose(valueSQL(c.column)+" %s", c.test))
	}
	return joinFragments(parts, " AND ")
}

// allowedValues returns the values to which a filter restricts an SQLite column, or nil.
func (s *selection) allowedValues(name string) []any {
	for _, c := range s.conditions {
		if s.table.names[c.column] == name && (c.comparison == tsdbpb.Comparison_COMPARISON_EQ || c.comparison == tsdbpb.Comparison_COMPARISON_IN) {
			return c.test.args
		}
	}
	return nil
}

// hasFilter reports whether an SQLite column has a filter of some kind.
func (s *selection) hasFilter(name string, kind func(condition) bool) bool {
	return slices.ContainsFunc(s.conditions, func(c condition) bool { return s.table.names[c.column] == name && kind(c) })
}

// namesSeries reports whether a filter lists the values of the first column of a series.
func (s *selection) namesSeries() bool {
	return s.allowedValues(newSeek(s).key[0]) != nil
}

// timeRange returns two numbers between which the filters keep seriesTime.
func (s *selection) timeRange() (string, string) {
	from, to := int64(math.MinInt64), int64(math.MaxInt64)
	for _, c := range s.conditions {
		if c.column != s.table.seriesTime() || !c.isBound() {
			continue
		}
		var times []int64
		for _, v := range c.test.args {
			times = append(times, v.(int64))
		}
		if !c.isUpperBound() {
			from = max(from, slices.Min(times))
		}
		if !c.isLowerBound() {
			to = min(to, slices.Max(times))
		}
	}
	return fmt.Sprint(from), fmt.Sprint(to)
}

// isBound reports whether c limits its column on at least one side.
func (c condition) isBound() bool {
	return len(c.test.args) > 0 && c.comparison != tsdbpb.Comparison_COMPARISON_NE
}

func (c condition) isLowerBound() bool {
	return c.comparison == tsdbpb.Comparison_COMPARISON_GT || c.comparison == tsdbpb.Comparison_COMPARISON_GE
}

func (c condition) isUpperBound() bool {
	return c.comparison == tsdbpb.Comparison_COMPARISON_LT || c.comparison == tsdbpb.Comparison_COMPARISON_LE
}

func testSQL(f *tsdbpb.Filter, values int) (string, error) {
	wrong := func(want string) error {
		return metasrv.InvalidArgument("filters", "%s on column %q has %d values, %s wanted",
			f.GetComparison(), f.GetColumn(), values, want)
	}
	switch c := f.GetComparison(); c {
	case tsdbpb.Comparison_COMPARISON_IN:
		return "IN (" + strings.TrimSuffix(strings.Repeat("?,", values), ",") + ")", nil
	case tsdbpb.Comparison_COMPARISON_IS_NULL, tsdbpb.Comparison_COMPARISON_IS_NOT_NULL:
		if values != 0 {
			return "", wrong("none")
		}
		if c == tsdbpb.Comparison_COMPARISON_IS_NULL {
			return "IS NULL", nil
		}
		return "IS NOT NULL", nil
	default:
		operator, ok := operators[c]
		if !ok {
			return "", metasrv.InvalidArgument("filters", "comparison %d is unknown", c)
		}
		if values != 1 {
			return "", wrong("one")
		}
		return operator + " ?", nil
	}
}
