package expr

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// accumulator computes an aggregate from the operands of rows. More rows may follow a result.
type accumulator interface {
	add(operands []Value) error
	result(*sql.Context) (Value, error)
}

// buffer keeps NULLs and duplicates from an accumulator.
type buffer struct {
	of          *Aggregate
	accumulator accumulator
	seen        map[string]bool
}

func (a *Aggregate) newBuffer() *buffer {
	b := &buffer{of: a, accumulator: aggregates[a.Name].newAccumulator(a)}
	if a.Distinct {
		b.seen = map[string]bool{}
	}
	return b
}

// Update implements sql.AggregationBuffer.
func (b *buffer) Update(ctx *sql.Context, row sql.Row) error {
	operands, err := b.of.operands.eval(ctx, row)
	if err != nil {
		return err
	}
	return b.add(operands)
}

func (b *buffer) add(operands []Value) error {
	args := operands[:b.of.Arguments]
	if slices.Contains(args, nil) && !strings.HasPrefix(b.of.Name, "json_") {
		return nil
	}
	if b.of.Distinct {
		var key []byte
		for i, v := range args {
			s := b.of.operands.shapes[i]
			if b.of.result.kind == kindFloat {
				v, _ = convert(v, s, floatShape) // the accumulator reports the error
			}
			key = s.appendKey(key, v)
		}
		if b.seen[string(key)] {
			return nil
		}
		b.seen[string(key)] = true
	}
	return b.accumulator.add(operands)
}

// Eval implements sql.AggregationBuffer.
func (b *buffer) Eval(ctx *sql.Context) (Value, error) {
	v, err := b.accumulator.result(ctx)
	if err == nil {
		v, err = fromEngine(v, b.of.result)
	}
	return toEngine(v, b.of.result), err
}

// Dispose implements sql.AggregationBuffer.
func (*buffer) Dispose() {}

type counter int64

func (c *counter) add([]Value) error {
	*c++
	return nil
}

func (c *counter) result(*sql.Context) (Value, error) { return int64(*c), nil }

type sum struct {
	of          *Aggregate
	count       int64
	exact       decimal.Decimal
	approximate float64
}

func newSum(a *Aggregate) accumulator { return &sum{of: a} }

func (s *sum) add(operands []Value) error {
	v, err := convert(operands[0], s.of.operands.shapes[0], s.of.result)
	switch v := v.(type) {
	case float64:
		s.approximate += v
	case decimal.Decimal:
		s.exact = s.exact.Add(v)
	}
	s.count++
	return err
}

func (s *sum) result(*sql.Context) (Value, error) {
	return s.of.FromSum(s.count, s.exact, s.approximate)
}

// FromSum returns the result of SUM or AVG for count values. It uses the sum that fits its type.
func (a *Aggregate) FromSum(count int64, exact decimal.Decimal, approximate float64) (Value, error) {
	if count == 0 {
		return nil, nil
	}
	if a.Name == "avg" && a.result.kind == kindFloat {
		approximate /= float64(count)
	} else if a.Name == "avg" {
		exact = Divide(exact, decimal.NewFromInt(count))
	}
	if a.result.kind == kindFloat {
		return fromEngine(approximate, floatShape)
	}
	return exact, nil
}

type extremum struct {
	of   *Aggregate
	best Value
}

func (e *extremum) add(operands []Value) error {
	if e.best == nil || (e.of.result.order(operands[0], e.best) > 0) == (e.of.Name == "max") {
		e.best = operands[0]
	}
	return nil
}

func (e *extremum) result(*sql.Context) (Value, error) { return e.best, nil }

// endValue is FIRST or LAST, in the order in which the rows are read.
type endValue struct {
	isLast bool
	value  Value
}

func (e *endValue) add(operands []Value) error {
	if e.value == nil || e.isLast {
		e.value = operands[0]
	}
	return nil
}

func (e *endValue) result(*sql.Context) (Value, error) { return e.value, nil }

// variance uses Welford's algorithm.
type variance struct {
	of                   *Aggregate
	count, mean, squares float64
}

func newVariance(a *Aggregate) accumulator { return &variance{of: a} }

func (v *variance) add(operands []Value) error {
	converted, err := convert(operands[0], v.of.operands.shapes[0], floatShape)
	f, _ := converted.(float64)
	delta := f - v.mean
	v.count++
	v.mean += delta / v.count
	v.squares += delta * (f - v.mean)
	return err
}

func (v *variance) result(*sql.Context) (Value, error) {
	switch n := v.count - float64(truth(strings.HasSuffix(v.of.Name, "_samp"))); {
	case n < 1:
		return nil, nil
	case strings.HasPrefix(v.of.Name, "std"):
		return math.Sqrt(v.squares / n), nil
	default:
		return v.squares / n, nil
	}
}

type bitFold struct {
	of   *Aggregate
	bits uint64
}

func newBitFold(a *Aggregate) accumulator {
	return &bitFold{a, -uint64(truth(a.Name == "bit_and"))}
}

func (b *bitFold) add(operands []Value) error {
	s := b.of.operands.shapes[0]
	n, err := toBits(operands[0], s)
	if err != nil || s.isBinaryString() {
		return cmp.Or(err, Refuse(strings.ToUpper(b.of.Name)+" of a binary string", "use CAST(… AS UNSIGNED)"))
	}
	switch b.of.Name {
	case "bit_and":
		b.bits &= n
	case "bit_or":
		b.bits |= n
	default:
		b.bits ^= n
	}
	return nil
}

func (b *bitFold) result(*sql.Context) (Value, error) { return b.bits, nil }

type concatenation struct {
	of   *Aggregate
	rows [][]Value
}

func (c *concatenation) add(operands []Value) error {
	c.rows = append(c.rows, operands)
	return nil
}

func (c *concatenation) result(ctx *sql.Context) (Value, error) {
	setting, err := ctx.GetSessionVariable(ctx, "group_concat_max_len")
	if err != nil || len(c.rows) == 0 {
		return nil, err
	}
	slices.SortStableFunc(c.rows, func(x, y []Value) int { return c.of.compareRows(x, y, len(c.of.Descending)) })
	limit, _ := setting.(uint64)
	var parts []string
	var length int64
	for r := 0; r < len(c.rows) && uint64(length) <= limit; r++ {
		if r > 0 {
			parts, length = append(parts, c.of.Separator), length+int64(len(c.of.Separator))
		}
		for i, v := range c.rows[r][:c.of.Arguments] {
			text := toText(v, c.of.operands.shapes[i])
			if err := budget.Use(ctx, budget.Size(text)); err != nil {
				return nil, err
			}
			parts, length = append(parts, text), length+int64(len(text))
		}
	}
	if err := budget.Reserve(ctx, length); err != nil {
		return nil, err
	}
	text := strings.Join(parts, "")
	if uint64(length) > limit {
		ctx.Warn(erCutByGroupConcat, "GROUP_CONCAT was cut at group_concat_max_len")
		if text = text[:limit]; c.of.result.kind == kindText {
			text = strings.ToValidUTF8(text, "")
		}
	}
	return text, nil
}

type jsonCollection struct {
	of     *Aggregate
	array  types.JsonArray
	object types.JsonObject
}

func newJSONCollection(a *Aggregate) accumulator {
	return &jsonCollection{of: a, object: types.JsonObject{}}
}

func (j *jsonCollection) add(operands []Value) error {
	last := j.of.Arguments - 1
	v, err := convert(operands[last], j.of.operands.shapes[last], jsonShape)
	member, _ := v.(types.JSONDocument)
	if last == 0 || err != nil {
		j.array = append(j.array, member.Val)
		return err
	}
	key, err := convert(operands[0], j.of.operands.shapes[0], textShape)
	if key == nil {
		return cmp.Or(err, Refuse("NULL as a key of JSON", "use COALESCE"))
	}
	j.object[key.(string)] = member.Val
	return nil
}

func (j *jsonCollection) result(*sql.Context) (Value, error) {
	switch {
	case len(j.array) > 0:
		return asDocument(slices.Clone(j.array)), nil
	case len(j.object) > 0:
		return asDocument(maps.Clone(j.object)), nil
	}
	return nil, nil
}
