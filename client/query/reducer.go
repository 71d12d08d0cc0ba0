package query

import (
	"encoding/binary"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Approximate sizes in memory, without the contents of strings.
const (
	valueBytes = 32
	stateBytes = 48
	rowBytes   = 24
	groupBytes = 128
)

// Reducer computes a query over the rows that are added to it. It accepts rows of the table and
// results of other Reducers in any mix. It is not safe for concurrent use.
type Reducer struct {
	plan   *Plan
	byKey  map[string]*group
	groups []*group
	bytes  int
	// recent is the group of the previous row. Stored rows often come sorted by group.
	recent *group
	key    []byte
}

type group struct {
	key    string
	states []State
	// rows are the candidates for the result. The first kept of them are sorted, and were the
	// result at the latest trim.
	rows [][]partition.Value
	kept int
}

// NewReducer returns an empty Reducer.
func (p *Plan) NewReducer() *Reducer { return &Reducer{plan: p, byKey: map[string]*group{}} }

// Add adds a row, which must have the plan's columns. The caller may reuse the row's slices.
func (r *Reducer) Add(row Row) {
	g := r.groupOf(row.Values)
	for i := range g.states {
		f, state := r.plan.query.Aggregates[i].Func, &g.states[i]
		r.bytes -= len(state.Value.Text())
		if len(row.States) > 0 {
			state.Merge(f, row.States[i])
		} else {
			state.Merge(f, stateOf(f, r.plan.aggregated[i].eval(row.Values)))
		}
		r.bytes += len(state.Value.Text())
	}
	r.offer(g, row.Values)
}

// Bytes returns the approximate memory of the groups. To bound it, call Take early, and leave the
// merging of the parts to the receiver.
func (r *Reducer) Bytes() int { return r.bytes }

// Take returns the result and empties the Reducer. Groups come in the order of their first rows,
// and the rows of a group are sorted.
func (r *Reducer) Take() []Row {
	rows := make([]Row, 0, len(r.groups))
	for _, g := range r.groups {
		r.trim(g)
		for _, values := range g.rows {
			rows = append(rows, Row{Values: values, States: g.states})
		}
	}
	*r = *r.plan.NewReducer()
	return rows
}

// isComplete reports whether further rows can't change the result, as for LIMIT without ORDER BY.
func (r *Reducer) isComplete() bool {
	return r.plan.IsOrderLimit() && len(r.plan.orderBy) == 0 && r.recent != nil && r.recent.kept > 0
}

func (r *Reducer) groupOf(row []partition.Value) *group {
	r.key = r.key[:0]
	for i := range r.plan.groupBy {
		r.key = appendKey(r.key, r.plan.groupBy[i].eval(row))
	}
	if r.recent != nil && r.recent.key == string(r.key) {
		return r.recent
	}
	g := r.byKey[string(r.key)]
	if g == nil {
		g = &group{key: string(r.key), states: make([]State, len(r.plan.aggregated))}
		r.byKey[g.key], r.groups = g, append(r.groups, g)
		r.bytes += groupBytes + len(g.key) + stateBytes*len(g.states)
	}
	r.recent = g
	return g
}

// appendKey appends an encoding of v that is equal only for equal values.
func appendKey(key []byte, v partition.Value) []byte {
	key = append(key, byte(v.Type()))
	switch v.Type() {
	case metasrvpb.DataType_DATA_TYPE_STRING, metasrvpb.DataType_DATA_TYPE_BYTES:
		return append(binary.AppendUvarint(key, uint64(len(v.Text()))), v.Text()...)
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		if v.Float64() == 0 {
			v = partition.Float64(0) // -0 equals 0
		}
	}
	return binary.LittleEndian.AppendUint64(key, v.Uint64())
}

// offer keeps row if it may be among the first rows of g. Candidates are sorted whenever their
// number has doubled, so a row costs logarithmic time.
func (r *Reducer) offer(g *group, row []partition.Value) {
	if g.kept > 0 {
		if order := r.plan.compare(row, g.rows[g.kept-1]); order > 0 || order == 0 && !r.plan.query.WithTies {
			return
		}
	}
	g.rows = append(g.rows, slices.Clone(row))
	r.bytes += sizeOf(row)
	if len(g.rows) >= max(r.plan.query.RowsPerGroup, 2*g.kept) {
		r.trim(g)
	}
}

// trim sorts the candidates of g, and drops all but the first.
func (r *Reducer) trim(g *group) {
	slices.SortFunc(g.rows, r.plan.compare)
	n := min(r.plan.query.RowsPerGroup, len(g.rows))
	for r.plan.query.WithTies && n < len(g.rows) && r.plan.compare(g.rows[n-1], g.rows[n]) == 0 {
		n++
	}
	for _, row := range g.rows[n:] {
		r.bytes -= sizeOf(row)
	}
	g.rows, g.kept = slices.Delete(g.rows, n, len(g.rows)), n
}

func sizeOf(row []partition.Value) int {
	size := rowBytes
	for _, v := range row {
		size += valueBytes + len(v.Text())
	}
	return size
}
