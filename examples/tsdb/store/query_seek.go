package store

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxFixedColumns limits the filters from which a seek starts. SQLite joins at most 64 tables.
const maxFixedColumns = 32

// seriesEnd stands for the first or the latest rows of each series.
type seriesEnd struct {
	latest bool
	rows   uint64
	// bucket is the unit in nanoseconds to which the query rounds times, which makes ties.
	bucket int64
}

// seriesTime returns the index of the time column that orders the rows of a series, or -1.
func (t *table) seriesTime() int {
	if t.chunked {
		return t.index[t.schema.GetTimeIndex()]
	}
	if key := t.base.GetPrimaryKey(); len(key) > 1 && len(key) <= maxSeriesColumns {
		if i := t.index[key[len(key)-1]]; t.schema.GetColumns()[i].GetType() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			return i
		}
	}
	return -1
}

// endsToSeek returns the ends of the series that decide the result of q, or nil for a scan.
func (s *selection) endsToSeek(ctx context.Context, f *sqliteFile, q *tsdbpb.QueryRequest) (ends []seriesEnd, err error) {
	switch t, limit := s.table, q.GetLimit(); {
	case t.seriesTime() < 0:
	case q.GetReduction() != nil && len(s.order) == 0 && limit == 0:
		ends = t.neededEnds(q.GetReduction())
	case len(s.order) > 0 && limit > 0 && limit <= math.MaxUint32 && len(t.segments()) == 1 && s.namesSeries():
		top := &tsdbpb.Reduction{RowsPerGroup: uint32(limit)}
		for _, o := range s.order {
			top.OrderBy = append(top.OrderBy, &tsdbpb.SortKey{Term: &tsdbpb.Term{Column: o.GetColumn()}, Descending: o.GetDescending()})
		}
		ends = t.neededEnds(top)
	}
	if ends != nil && !s.namesSeries() {
		if cheaper, err := s.seeksAreCheaper(ctx, f); !cheaper {
			return nil, err
		}
	}
	return ends, nil
}

// neededEnds returns the ends of the series that decide the result of r, or nil if any row may.
func (t *table) neededEnds(r *tsdbpb.Reduction) (ends []seriesEnd) {
	timeName := t.schema.GetColumns()[t.seriesTime()].GetName()
	varies := func(term *tsdbpb.Term) bool { // within a series
		return term.GetColumn() == timeName || !slices.Contains(t.schema.GetPrimaryKey(), term.GetColumn())
	}
	if slices.ContainsFunc(r.GetGroupBy(), varies) {
		return nil
	}
	for _, a := range r.GetAggregates() {
		end := seriesEnd{latest: a.GetFunction() == tsdbpb.AggregateFunction_AGGREGATE_FUNCTION_MAX, rows: 1}
		if a.GetTerm().GetColumn() != timeName || !end.latest && a.GetFunction() != tsdbpb.AggregateFunction_AGGREGATE_FUNCTION_MIN {
			return nil
		}
		if !slices.Contains(ends, end) {
			ends = append(ends, end)
		}
	}
	rows := uint64(max(1, r.GetRowsPerGroup()))
	for _, k := range r.GetOrderBy() {
		switch term := k.GetTerm(); {
		case term.GetColumn() == timeName:
			return []seriesEnd{{latest: k.GetDescending(), rows: rows, bucket: term.GetBucketNs()}}
		case varies(term):
			return nil
		}
	}
	if ends == nil && !r.GetWithTies() {
		return []seriesEnd{{rows: rows}}
	}
	return ends
}

// seek reads only the ends of each series, with a loose index scan.
type seek struct {
	*selection
	// The SQLite table index is sorted by the columns of key, and then by position.
	index, position string
	key             []string
}

func newSeek(s *selection) seek {
	t, key := s.table, s.table.baseKey()
	k := seek{selection: s, index: baseSegment.data, key: key[:len(key)-1], position: key[len(key)-1]}
	if t.chunked {
		k.index, k.key, k.position = "chunks", t.chunkKey(), "max_time"
	}
	return k
}

// seekSQL returns a statement that selects the given ends of each series, and maybe other rows.
func (s *selection) seekSQL(ends []seriesEnd) fragment {
	t, k := s.table, newSeek(s)
	var parts []fragment
	for _, end := range ends {
		parts = append(parts, k.endSQL(end))
	}
	if len(t.segments()) > 1 { // its key has the time before the added columns
		parts = append(parts, compose(s.selectSQL()+" FROM "+extendedSegment.data+" WHERE %s", s.where(t.valueSQL)))
	}
	return k.withSeries(compose("%s"+s.orderSQL(false), joinFragments(parts, " UNION ALL ")))
}

// withSeries defines the table "series" for a statement.
func (k seek) withSeries(statement fragment) fragment {
	return compose("WITH RECURSIVE series ("+joinColumns(k.key, "series_%[1]s", ", ")+") AS (%s) %s", k.seriesSQL(), statement)
}

// seriesSQL returns a recursive query for the key of each series. It begins once for each value
// that the filters allow in the first columns, and then jumps from series to series.
func (k seek) seriesSQL() fragment {
	lists, fixed, first, hasList := []fragment{{text: "(SELECT 1)"}}, 0, "true", false
	for ; fixed < min(len(k.key), maxFixedColumns); fixed++ {
		name := k.key[fixed]
		values := k.allowedValues(name)
		if len(values) == 0 || len(values) > 1 && hasList {
			break
		}
		hasList = hasList || len(values) > 1
		list := fragment{text: strings.Repeat(",(?)", len(values))[1:], args: values}
		lists = append(lists, compose("(SELECT DISTINCT column1 AS series_"+name+" FROM (VALUES %s))", list))
		first += " AND " + name + " = series_" + name
	}
	lower, upper := []fragment{{text: "true"}}, []fragment{{text: first}}
	for _, c := range k.conditions {
		switch name := k.table.names[c.column]; {
		case slices.Index(k.key, name) != fixed:
		case c.isLowerBound():
			lower = append(lower, compose(name+" %s", c.test))
		case c.isUpperBound():
			upper = append(upper, compose(name+" %s", c.test))
		}
	}
	order := commaList(append(slices.Clone(k.key[fixed:]), k.position))
	step := func(from, after fragment) fragment {
		const statement = "SELECT %[1]s FROM %%s CROSS JOIN %[2]s WHERE (%[1]s, %[3]s) = (SELECT %[1]s, %[3]s FROM %[2]s WHERE %%s AND %%s ORDER BY %[4]s LIMIT 1)"
		return compose(fmt.Sprintf(statement, commaList(k.key), k.index, k.position, order), from, joinFragments(upper, " AND "), after)
	}
	start := step(joinFragments(lists, " CROSS JOIN "), joinFragments(lower, " AND "))
	if fixed == len(k.key) {
		return start
	}
	// Without the infinite position, SQLite would step over all rows of the previous series.
	after := fmt.Sprintf("(%s) > (%s, 9e999)", order, joinColumns(k.key[fixed:], "+series_%[1]s", ", "))
	return compose("%s UNION ALL %s", start, step(fragment{text: "series"}, fragment{text: after}))
}

// endSQL first finds the time that bounds the end of each series, and then selects the rows.
func (k seek) endSQL(end seriesEnd) fragment {
	t, at := k.table, k.table.names[k.table.seriesTime()]
	from, to := k.timeRange()
	order := []string{at}
	if t.chunked {
		order = []string{"max_time", "min_time", at}
	}
	rows := func(from, to string) fragment {
		// A unary plus keeps SQLite from preferring a filter to the bounds.
		filters := k.where(func(i int) string {
			if slices.Contains(k.key, t.names[i]) {
				return "+series_" + t.names[i]
			}
			return "+" + t.valueSQL(i)
		})
		ofSeries, between := " WHERE "+joinColumns(k.key, "%[1]s = series_%[1]s", " AND "), t.betweenSQL(from, to)
		if t.chunked && to != fmt.Sprint(int64(math.MaxInt64)) { // skips the later chunks
			between += " AND max_time <= (SELECT coalesce(min(max_time), " + to + ") FROM chunks" + ofSeries + " AND max_time >= " + to + ")"
		}
		return compose(t.rowsByKeySQL()+ofSeries+" AND "+between+" AND %s", filters)
	}
	direction, bound, selected := "%[1]s", "max(at) + ", rows(from, "bound")
	if end.latest {
		direction, bound, selected = "%[1]s DESC", "min(at) - ", rows("bound", to)
	}
	bound = fmt.Sprintf("SELECT %s%d FROM (SELECT %s AS at FROM %%s ORDER BY %s LIMIT %d)",
		bound, max(0, end.bucket-1), at, joinColumns(order, direction, ", "), end.rows)
	// OFFSET keeps SQLite from computing the bound for each use.
	return compose(k.selectSQL()+" FROM (SELECT *, ("+bound+") AS bound FROM series LIMIT -1 OFFSET 0) CROSS JOIN %s", rows(from, to), selected)
}
