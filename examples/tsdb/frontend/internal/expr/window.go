package expr

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// Frame is the frame of a window. For ROWS, the offset of a bound is a number of rows. For RANGE,
// it is the value of the sort key at the bound.
type Frame struct {
	IsRange bool
	// Bounds has the start and the end.
	Bounds [2]ast.BoundType
}

// EvalWindow returns the value of a window function for each row.
func (a *Aggregate) EvalWindow(ctx *sql.Context, rows []sql.Row) (results []Value, err error) {
	const bytesPerRow = 100
	if err := budget.Reserve(ctx, int64(len(rows))*bytesPerRow); err != nil {
		return nil, err
	}
	operands, order := make([][]Value, len(rows)), make([]int, len(rows))
	for i, row := range rows {
		if operands[i], err = a.operands.eval(ctx, row); err != nil {
			return nil, err
		}
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Or(a.compareRows(operands[i], operands[j], len(a.Descending)), i-j) })
	results = make([]Value, len(rows))
	for len(order) > 0 {
		p := partition{Aggregate: a, blocks: map[[2]int]accumulator{}}
		for len(p.rows) < len(order) && a.compareRows(operands[order[0]], operands[order[len(p.rows)]], 0) == 0 {
			p.rows = append(p.rows, operands[order[len(p.rows)]])
		}
		for i := range p.rows {
			p.advance(i)
			results[order[i]], err = p.value(ctx, i)
			if err = cmp.Or(err, ctx.Err(), budget.Use(ctx, budget.Size(results[order[i]]))); err != nil {
				return nil, err
			}
			if a.result.kind == kindDecimal {
				results[order[i]] = round(results[order[i]], a.result.scale) // as MySQL does
			}
		}
		order = order[len(p.rows):]
	}
	return results, nil
}

// partition evaluates a window function for sorted rows, one after the other.
type partition struct {
	*Aggregate
	rows [][]Value
	// peers is the range of rows that sort like the current one.
	peers     [2]int
	denseRank int64
	// buffer holds the range of rows in buffered.
	buffer   *buffer
	buffered [2]int
	// blocks has the aggregates of ranges of rows.
	blocks map[[2]int]accumulator
}

func (p *partition) advance(i int) {
	if i < p.peers[1] {
		return
	}
	p.peers[0] = i
	p.denseRank++
	for p.peers[1] < len(p.rows) && p.compareRows(p.rows[i], p.rows[p.peers[1]], len(p.Descending)) == 0 {
		p.peers[1]++
	}
}

func (p *partition) value(ctx *sql.Context, i int) (Value, error) {
	switch p.Name {
	case "row_number":
		return int64(i + 1), nil
	case "rank":
		return int64(p.peers[0] + 1), nil
	case "dense_rank":
		return p.denseRank, nil
	case "percent_rank":
		return float64(p.peers[0]) / float64(max(1, len(p.rows)-1)), nil
	case "cume_dist":
		return float64(p.peers[1]) / float64(len(p.rows)), nil
	case "ntile":
		return p.tile(i)
	case "lag", "lead":
		return p.neighbor(i)
	}
	start, errStart := p.bound(i, 0)
	end, errEnd := p.bound(i, 1)
	switch {
	case errStart != nil || errEnd != nil:
		return nil, cmp.Or(errStart, errEnd)
	case aggregates[p.Name].newAccumulator != nil:
		return p.aggregate(ctx, start, end)
	case start >= end:
		return nil, nil
	case p.Name == "nth_value":
		n, err := p.count(p.rows[i][1], 1)
		if err != nil || start+n > end {
			return nil, err
		}
		return p.argument(start+n-1, 0)
	case p.Name == "first_value":
		return p.argument(start, 0)
	}
	return p.argument(end-1, 0)
}

func (p *partition) argument(row, i int) (Value, error) {
	v, err := convert(p.rows[row][i], p.operands.shapes[i], p.result)
	return toEngine(v, p.result), err
}

// count returns an operand that counts rows.
func (p *partition) count(v Value, least int64) (int, error) {
	n, ok := v.(int64)
	if !ok || n < least {
		return 0, Refuse(fmt.Sprintf("%v as a number of rows", v), fmt.Sprint("use an integer from ", least))
	}
	return int(min(n, int64(len(p.rows)+1))), nil
}

func (p *partition) tile(i int) (Value, error) {
	tiles, err := p.count(p.rows[i][0], 1)
	if err != nil {
		return nil, err
	}
	tiles = min(tiles, len(p.rows))
	size, larger := len(p.rows)/tiles, len(p.rows)%tiles
	return int64(1 + max(i/(size+1), (i-larger)/size)), nil
}

func (p *partition) neighbor(i int) (_ Value, err error) {
	distance := 1
	if p.Arguments > 1 {
		if distance, err = p.count(p.rows[i][1], 0); err != nil {
			return nil, err
		}
	}
	if p.Name == "lag" {
		distance = -distance
	}
	switch {
	case i+distance >= 0 && i+distance < len(p.rows):
		return p.argument(i+distance, 0)
	case p.Arguments > 2:
		return p.argument(i, 2)
	}
	return nil, nil
}

// bound returns the first row in the frame of row i for side 0, and the first after it for side 1.
func (p *partition) bound(i, side int) (int, error) {
	offset := len(p.rows[i]) - 2 + side
	switch b := p.Frame.Bounds[side]; {
	case b == ast.UnboundedPreceding:
		return 0, nil
	case b == ast.UnboundedFollowing:
		return len(p.rows), nil
	case b == ast.CurrentRow && p.Frame.IsRange:
		return p.peers[side], nil
	case b == ast.CurrentRow:
		return i + side, nil
	case p.Frame.IsRange:
		return p.search(p.rows[i][offset], p.operands.shapes[offset], side)
	default:
		n, err := p.count(p.rows[i][offset], 0)
		if b == ast.ExprPreceding {
			n = -n
		}
		return max(0, min(i+n+side, len(p.rows))), err
	}
}

// search is bound for a value of the sort key.
func (p *partition) search(limit Value, s shape, side int) (int, error) {
	key := p.Arguments + p.PartitionKeys
	from := p.operands.shapes[key]
	if from.isString() || from.isNumber() != s.isNumber() {
		return 0, Refuse("this RANGE", "sort by a number and give a number, or sort by a time and give an INTERVAL")
	}
	sign := 1 - 2*int(truth(p.Descending[0]))
	return sort.Search(len(p.rows), func(j int) bool {
		v, _ := convert(p.rows[j][key], from, s) // s is at least as wide
		return sign*s.order(v, limit) >= side
	}), nil
}

// aggregate reuses the buffer while the frame only grows.
func (p *partition) aggregate(ctx *sql.Context, start, end int) (Value, error) {
	if start > 0 && !p.Distinct {
		b := p.newBuffer()
		if _, ok := b.accumulator.(merger); ok {
			if err := p.mergeRows(b, start, end); err != nil {
				return nil, err
			}
			return b.Eval(ctx)
		}
	}
	if p.buffer == nil || start != p.buffered[0] || end < p.buffered[1] {
		p.buffer, p.buffered = p.newBuffer(), [2]int{start, start}
	}
	for ; p.buffered[1] < end; p.buffered[1]++ {
		if err := p.buffer.add(p.rows[p.buffered[1]]); err != nil {
			return nil, err
		}
	}
	return p.buffer.Eval(ctx)
}
