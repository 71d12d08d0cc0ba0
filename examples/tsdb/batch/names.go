package batch

import tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"

// ColumnNames returns the names of the columns of b.
func ColumnNames(b *tsdbpb.RowBatch) (names []string) {
	for _, c := range b.GetColumns() {
		names = append(names, c.GetName())
	}
	return names
}

// QueriedColumns returns the names of the columns that q selects, filters or sorts by.
func QueriedColumns(q *tsdbpb.QueryRequest) (names []string) {
	for _, f := range q.GetFilters() {
		names = append(names, f.GetColumn())
	}
	for _, o := range q.GetOrder() {
		names = append(names, o.GetColumn())
	}
	return append(names, q.GetColumns()...)
}
