package planfix

import (
	"cmp"
	"io"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// joinInput is a table of a joinGraph, or the join of several.
type joinInput struct {
	tables sql.FastIntSet
	// positions says where the last values of its rows belong in a row of the whole join.
	positions []int
	read      func(*sql.Context) (sql.Row, error)
	// buffer has the rows that were read ahead. hasEnded is true if read has no more.
	buffer   []*joinRow
	hasEnded bool

	// These fields describe the right side of an outer or lateral join. needs has the tables of on
	// and of lateral.
	op      plan.JoinType
	on      []joinCondition
	lateral *joinCondition
	needs   sql.FastIntSet
}

type joinRow struct {
	values    sql.Row
	isMatched bool
}

// fill reads ahead until the buffer has limit rows.
func (in *joinInput) fill(ctx *sql.Context, limit int) error {
	for !in.hasEnded && len(in.buffer) < limit {
		row, err := in.read(ctx)
		if in.hasEnded = isEnd(err); in.hasEnded {
			break
		}
		if err != nil {
			return err
		}
		in.buffer = append(in.buffer, &joinRow{values: row})
	}
	return nil
}

// filter makes the input skip the rows that fail a condition. It overwrites row.
func (in *joinInput) filter(conditions []joinCondition, row sql.Row) {
	read := in.read
	in.read = func(ctx *sql.Context) (values sql.Row, err error) {
		for found := false; !found && err == nil; {
			if values, err = read(ctx); err == nil {
				in.place(row, values)
				found, err = passes(ctx, row, conditions)
			}
		}
		return values, err
	}
}

func isEnd(err error) bool { return err == io.EOF } //nolint:errorlint // a wrapped EOF is a failure

// next removes the next row. It returns nil at the end.
func (in *joinInput) next(ctx *sql.Context) (row *joinRow, err error) {
	if err = in.fill(ctx, 1); len(in.buffer) > 0 {
		row, in.buffer[0], in.buffer = in.buffer[0], nil, in.buffer[1:]
	}
	return row, cmp.Or(err, ctx.Err())
}

// place copies a row of the input into a row of the whole join.
func (in *joinInput) place(row, values sql.Row) {
	for i, v := range values[len(values)-len(in.positions):] {
		row[in.positions[i]] = v
	}
}

func (in *joinInput) placeNulls(row sql.Row) {
	for _, at := range in.positions {
		row[at] = nil
	}
}

// joinSide is an input as one side of a pair.
type joinSide struct {
	*joinInput
	// keys are sides of expr.HashableEquals.
	keys []joinCondition
	// isPreserved is true if the result also has the rows without a match.
	isPreserved bool
}

// key concatenates the keys. It returns false if one is NULL.
func (s joinSide) key(ctx *sql.Context, row sql.Row) (key string, ok bool, err error) {
	for _, e := range s.keys {
		v, err := e.Eval(ctx, row[:e.width:e.width])
		if v == nil {
			return "", false, err
		}
		key += string(v.([]byte))
	}
	return key, true, nil
}

// index returns the buffered rows by their keys. It overwrites row.
func (s joinSide) index(ctx *sql.Context, row sql.Row) (map[string][]*joinRow, error) {
	byKey := map[string][]*joinRow{}
	for _, r := range s.buffer {
		s.place(row, r.values)
		key, ok, err := s.key(ctx, row)
		if err != nil {
			return nil, err
		}
		if ok {
			byKey[key] = append(byKey[key], r)
		}
	}
	return byKey, nil
}

// hashJoin streams its probe side past its build side, which is in memory.
type hashJoin struct {
	*joinPair
	build, probe joinSide
	byKey        map[string][]*joinRow
	// row has the current probe row. candidates are the build rows that remain for it.
	row        sql.Row
	candidates []*joinRow
	needsNulls bool
	// outerRows are the OuterRows of a LATERAL table.
	outerRows []sql.Row
}

// start returns the result of the pair. The last pair of a graph returns rows of the whole join.
func (p *joinPair) start(ctx *sql.Context, row sql.Row, isLast bool) (joined *joinInput, err error) {
	j := &hashJoin{joinPair: p, build: p.right, probe: p.left, row: row}
	if !p.right.hasEnded && p.right.lateral == nil {
		j.build, j.probe = j.probe, j.build
	}
	if p.right.lateral != nil {
		for _, r := range p.left.buffer {
			p.left.place(row, r.values)
			j.outerRows = append(j.outerRows, slices.Clone(row))
		}
	}
	positions := slices.Concat(p.left.positions, p.right.positions)
	read := func(ctx *sql.Context) (sql.Row, error) {
		if err := cmp.Or(j.next(ctx), budget.Use(ctx, int64(len(row)+1)*budget.ValueBytes)); err != nil {
			return nil, err
		}
		if isLast {
			return slices.Clone(row), nil
		}
		values := make(sql.Row, len(positions))
		for i, at := range positions {
			values[i] = row[at]
		}
		return values, nil
	}
	j.byKey, err = j.build.index(ctx, row)
	return &joinInput{tables: p.left.tables.Union(p.right.tables), positions: positions, read: read, op: plan.JoinTypeInner}, err
}

// next puts the next row of the result into j.row.
func (j *hashJoin) next(ctx *sql.Context) (err error) {
	for found := false; !found && err == nil; {
		switch {
		case len(j.candidates) > 0:
			j.build.place(j.row, j.candidates[0].values)
			if found, err = passes(ctx, j.row, j.on); found {
				j.candidates[0].isMatched, j.needsNulls = true, false
			}
			j.candidates = j.candidates[1:]
		case j.needsNulls:
			j.build.placeNulls(j.row)
			found, j.needsNulls = true, false
		case j.byKey != nil:
			err = j.nextProbe(ctx)
		default:
			found, err = j.nextUnmatched(ctx)
		}
		if found && err == nil {
			found, err = passes(ctx, j.row, j.after)
		}
	}
	return err
}

func passes(ctx *sql.Context, row sql.Row, conditions []joinCondition) (bool, error) {
	for _, c := range conditions {
		if v, err := sql.EvaluateCondition(ctx, c.Expression, row[:c.width:c.width]); err != nil || !sql.IsTrue(v) {
			return false, err
		}
	}
	return true, nil
}

// nextProbe finds the candidates for the next probe row. After the last, it drops the hash table.
func (j *hashJoin) nextProbe(ctx *sql.Context) error {
	r, err := j.probe.next(ctx)
	if r == nil || err != nil || len(j.byKey) == 0 && !j.probe.isPreserved && j.build.lateral == nil {
		j.byKey = nil
		return err
	}
	j.probe.place(j.row, r.values)
	j.needsNulls = j.probe.isPreserved
	if c := j.build.lateral; c != nil {
		j.candidates, err = c.Expression.(lateral).rows(withOuterRows(ctx, j.outerRows), j.row[:c.width:c.width])
		return err
	}
	key, _, err := j.probe.key(ctx, j.row)
	j.candidates = j.byKey[key]
	return err
}

// nextUnmatched removes a build row, and reports whether the result needs it without a match.
func (j *hashJoin) nextUnmatched(ctx *sql.Context) (bool, error) {
	r, err := j.build.next(ctx)
	if r == nil || err != nil {
		return false, cmp.Or(err, io.EOF)
	}
	j.build.place(j.row, r.values)
	j.probe.placeNulls(j.row)
	return j.build.isPreserved && !r.isMatched, nil
}
