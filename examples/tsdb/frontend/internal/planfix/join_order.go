package planfix

import (
	"cmp"
	"math"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// readAhead is the number of rows that each input of a join reads in one turn.
const readAhead = 1024

// joinGraph executes a chain of joins. It has no statistics, so it reads its inputs in turns until
// one ends. That input is joined with a neighbor, and the result takes the place of both.
type joinGraph struct {
	outer sql.Row
	// tableAt has the number of the table for each position of a row, after the outer row.
	tableAt []int
	inputs  []*joinInput
	// conditions come from inner joins and filters. Each applies as soon as its tables are joined.
	conditions []joinCondition
	// sources are the iterators to close.
	sources []sql.RowIter
}

// joinCondition is a condition with the tables that it needs.
type joinCondition struct {
	sql.Expression
	tables sql.FastIntSet
	// sides has the tables of each side of an equality that a hash table can check.
	sides []sql.FastIntSet
	// width is the length of the row that its subqueries expect.
	width int
}

// joinAt returns n if it is a join, or the inner or left join that n filters, or else nil.
func joinAt(n sql.Node) *Join {
	if f, ok := n.(*plan.Filter); ok {
		if j, ok := f.Child.(*Join); ok && !j.Op.IsFullOuter() {
			return j
		}
	}
	j, _ := n.(*Join)
	return j
}

func (x *executor) join(ctx *sql.Context, n sql.Node, outer sql.Row) (sql.RowIter, error) {
	g := &joinGraph{outer: outer}
	for i, table := range g.add(n) {
		iter, err := x.all.Build(ctx, table, outer)
		if err != nil {
			return nil, cmp.Or(err, g.Close(ctx))
		}
		g.inputs[i].read, g.sources = iter.Next, append(g.sources, iter)
	}
	for _, in := range slices.Backward(g.inputs) {
		g.simplify(in)
	}
	return g, nil
}

// simplify makes the left join of in an inner join if a condition drops its rows without a match.
// It also filters in by the conditions with subqueries, which the plan leaves above the join.
func (g *joinGraph) simplify(in *joinInput) {
	rejectsNull := func(side sql.Expression) bool {
		key, ok := side.(*expr.Call)
		return ok && key.FunctionName() == expr.JoinKey && is[*expression.GetField](key.Children()[0]) && g.tablesOf(key).Equals(in.tables)
	}
	if in.lateral == nil && slices.ContainsFunc(g.conditions, func(c joinCondition) bool { return slices.ContainsFunc(c.Children(), rejectsNull) }) {
		g.conditions, in.op, in.on, in.needs = append(g.conditions, in.on...), plan.JoinTypeInner, nil, sql.FastIntSet{}
	}
	var own, others []joinCondition
	for _, c := range g.conditions {
		if in.needs.Empty() && c.tables.Equals(in.tables) {
			own = append(own, c)
		} else {
			others = append(others, c)
		}
	}
	if g.conditions = others; own != nil {
		in.filter(own, g.newRow())
	}
}

// add adds the inputs and conditions of the join at top, and returns the plans of the inputs.
func (g *joinGraph) add(top sql.Node) []sql.Node {
	n := joinAt(top)
	tables := []sql.Node{n.Left()}
	if left := joinAt(n.Left()); left == nil || left.Op.IsFullOuter() || n.Op.IsFullOuter() {
		g.addInput(n.Left()) // a full join commutes with no other join
	} else {
		tables = g.add(n.Left())
	}
	right := g.addInput(n.Right())
	right.op = n.Op
	for _, c := range g.split(n.Filter) {
		switch {
		case is[lateral](c.Expression):
			right.lateral, right.needs = &c, c.tables
		case n.Op == plan.JoinTypeInner:
			g.conditions = append(g.conditions, c)
		default:
			right.on, right.needs = append(right.on, c), right.needs.Union(c.tables)
		}
	}
	if f, ok := top.(*plan.Filter); ok {
		g.conditions = append(g.conditions, g.split(f.Expression)...)
	}
	return append(tables, n.Right())
}

func (g *joinGraph) addInput(n sql.Node) *joinInput {
	in := &joinInput{tables: sql.NewFastIntSet(len(g.inputs)), op: plan.JoinTypeInner}
	for range n.Schema() {
		in.positions = append(in.positions, len(g.outer)+len(g.tableAt))
		g.tableAt = append(g.tableAt, len(g.inputs))
	}
	g.inputs = append(g.inputs, in)
	return in
}

// split returns the parts of a condition on the inputs so far.
func (g *joinGraph) split(condition sql.Expression) (parts []joinCondition) {
	for _, e := range expression.SplitConjunction(condition) {
		c := joinCondition{Expression: e, tables: g.tablesOf(e), width: len(g.outer) + len(g.tableAt)}
		if equals, ok := e.(*expression.Equals); ok {
			c.sides = []sql.FastIntSet{g.tablesOf(equals.Left()), g.tablesOf(equals.Right())}
		}
		parts = append(parts, c)
	}
	return parts
}

// tablesOf returns the tables that e may read. Without any, e belongs to the first table.
func (g *joinGraph) tablesOf(e sql.Expression) (tables sql.FastIntSet) {
	sql.Inspect(e, func(e sql.Expression) bool {
		if f, ok := e.(*expression.GetField); ok && f.Index() >= len(g.outer) {
			tables.Add(g.tableAt[f.Index()-len(g.outer)])
		} else if runsForEachRow(e) || isVolatile(e) {
			tables.AddRange(0, len(g.inputs)-1)
		}
		return true
	})
	if tables.Empty() {
		tables.Add(0)
	}
	return tables
}

func (g *joinGraph) newRow() sql.Row { return slices.Concat(g.outer, make(sql.Row, len(g.tableAt))) }

// Next implements sql.RowIter.
func (g *joinGraph) Next(ctx *sql.Context) (sql.Row, error) {
	for len(g.inputs) > 1 {
		p, err := g.choose(ctx)
		if err != nil {
			return nil, err
		}
		joined, err := p.start(ctx, g.newRow(), len(g.inputs) == 2)
		if err != nil {
			return nil, err
		}
		g.inputs[slices.Index(g.inputs, p.left.joinInput)] = joined
		g.inputs = slices.DeleteFunc(g.inputs, func(in *joinInput) bool { return in == p.right.joinInput })
		g.conditions = slices.DeleteFunc(g.conditions, func(c joinCondition) bool { return c.tables.SubsetOf(joined.tables) })
	}
	return g.inputs[0].read(ctx)
}

// Close implements sql.RowIter.
func (g *joinGraph) Close(ctx *sql.Context) (err error) {
	for _, iter := range g.sources {
		err = cmp.Or(err, iter.Close(ctx))
	}
	return err
}

// link says what connects two inputs, or is 0. A greater link is joined first.
type link int

const (
	// byOperand links a and b in a.x + b.x = c.x.
	byOperand link = iota + 1
	byCondition
	byEquality
)

// joinPair is a join of two inputs.
type joinPair struct {
	left, right joinSide
	link        link
	// on decides with the keys which rows match. after filters the result of an outer join.
	on, after []joinCondition
}

func (g *joinGraph) pair(left, right *joinInput) *joinPair {
	p := &joinPair{
		left:  joinSide{joinInput: left, isPreserved: right.op != plan.JoinTypeInner},
		right: joinSide{joinInput: right, isPreserved: right.op.IsFullOuter()},
	}
	for _, c := range right.on {
		p.add(c)
	}
	if right.lateral != nil {
		p.link = byCondition
	}
	both := left.tables.Union(right.tables)
	for _, c := range g.conditions {
		switch {
		case !c.tables.SubsetOf(both):
			if slices.ContainsFunc(c.sides, p.spans) {
				p.link = max(p.link, byOperand)
			}
		case p.left.isPreserved:
			p.after = append(p.after, c)
		default:
			p.add(c)
		}
	}
	return p
}

func (p *joinPair) spans(tables sql.FastIntSet) bool {
	return tables.Intersects(p.left.tables) && tables.Intersects(p.right.tables)
}

func (p *joinPair) add(c joinCondition) {
	for i, side := range c.sides {
		if side.SubsetOf(p.left.tables) && c.sides[1-i].SubsetOf(p.right.tables) && p.right.lateral == nil {
			p.left.keys = append(p.left.keys, joinCondition{Expression: c.Children()[i], width: c.width})
			p.right.keys = append(p.right.keys, joinCondition{Expression: c.Children()[1-i], width: c.width})
			p.link = byEquality
			return
		}
	}
	if p.on = append(p.on, c); p.spans(c.tables) {
		p.link = max(p.link, byCondition)
	}
}

// candidates returns the valid pairs with the greatest link. The right side of an outer or lateral
// join waits until one input has all the tables that it needs.
func (g *joinGraph) candidates() (pairs []*joinPair) {
	for i, left := range g.inputs {
		for _, right := range g.inputs[i+1:] {
			if !left.needs.Empty() || !right.needs.SubsetOf(left.tables.Union(right.tables)) {
				continue
			}
			if p := g.pair(left, right); len(pairs) == 0 || p.link > pairs[0].link {
				pairs = []*joinPair{p}
			} else if p.link == pairs[0].link {
				pairs = append(pairs, p)
			}
		}
	}
	return pairs
}

// choose reads ahead until a candidate has a complete side, and returns the cheapest such pair.
func (g *joinGraph) choose(ctx *sql.Context) (*joinPair, error) {
	pairs := g.candidates()
	if pairs[0].right.lateral != nil {
		return pairs[0], pairs[0].left.fill(ctx, readAhead)
	}
	var ready []*joinPair
	for limit := readAhead; len(ready) == 0; limit += readAhead {
		for _, p := range pairs {
			// The left side lags, so that two large tables take little more memory than one.
			if err := cmp.Or(p.left.fill(ctx, max(readAhead, limit/8)), p.right.fill(ctx, limit), ctx.Err()); err != nil {
				return nil, err
			}
			if p.left.hasEnded || p.right.hasEnded {
				ready = append(ready, p)
			}
		}
	}
	best, least := ready[0], math.MaxInt
	for i := 0; i < len(ready) && len(ready) > 1 && least > readAhead; i++ { // small joins keep the written order
		size, err := ready[i].estimate(ctx, g.newRow())
		if err != nil {
			return nil, err
		}
		if size < least {
			best, least = ready[i], size
		}
	}
	return best, nil
}

// estimate returns the expected number of matches among the rows that were read ahead.
func (p *joinPair) estimate(ctx *sql.Context, row sql.Row) (int, error) {
	left, errLeft := p.left.index(ctx, row)
	right, errRight := p.right.index(ctx, row)
	return len(p.left.buffer) * len(p.right.buffer) / max(len(left), len(right), 1), cmp.Or(errLeft, errRight)
}
