package partition

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// testValues has literals for rules, and a value from each gap between and around them.
var testValues = map[metasrvpb.DataType]struct{ literals, between []Value }{
	tBool:             {bound(Bool(false), Bool(true)), nil},
	tInt:              {bound(Int64(1), Int64(2), Int64(5), Int64(math.MaxInt64)), bound(Int64(-1), Int64(3), Int64(4), Int64(6))},
	Uint64(0).Type():  {bound(Uint64(0), Uint64(2), Uint64(math.MaxUint64)), bound(Uint64(1), Uint64(3))},
	Float64(0).Type(): {bound(Float64(0), Float64(1), Float64(math.Inf(1))), bound(Float64(-1), Float64(math.Copysign(0, -1)), Float64(0.5), Float64(7))},
	String("").Type(): {bound(String(""), String("b"), String("b\x00"), String("d")), bound(String("a"), String("c"), String("e"))},
}

func compareTo(column string, op metasrvpb.PartitionOperator, v Value) *metasrvpb.PartitionComparison {
	return &metasrvpb.PartitionComparison{Column: column, Op: op, Value: v.Proto()}
}

func allOf(list ...*metasrvpb.PartitionComparison) *metasrvpb.PartitionExpression {
	return &metasrvpb.PartitionExpression{AnyOf: []*metasrvpb.PartitionTerm{{AllOf: list}}}
}

// matching evaluates each expression for row.
func matching(rule *metasrvpb.ExpressionRule, row []Value) (found []int) {
	fails := func(c *metasrvpb.PartitionComparison) bool {
		v, _ := FromProto(c.Value)
		order := compareValues(row[slices.Index(rule.Columns, c.Column)], v)
		return ![]bool{opEqual: order == 0, opNotEqual: order != 0, opLess: order < 0, opLessOrEqual: order <= 0, opGreater: order > 0, opGreaterOrEqual: order >= 0}[c.Op]
	}
	for i, e := range rule.Partitions {
		if slices.ContainsFunc(e.AnyOf, func(term *metasrvpb.PartitionTerm) bool { return !slices.ContainsFunc(term.AllOf, fails) }) {
			found = append(found, i)
		}
	}
	return found
}

// drawTable returns a schema, its column names, and rows with all combinations of testValues.
func drawTable(t *rapid.T) (s *metasrvpb.TableSchema, names []string, rows [][]Value) {
	s, names, rows = &metasrvpb.TableSchema{}, []string{"a", "b", "c"}[:rapid.IntRange(1, 3).Draw(t, "columns")], [][]Value{nil}
	for _, name := range names {
		c := &metasrvpb.Column{Name: name, Type: metasrvpb.DataType(rapid.IntRange(1, 5).Draw(t, "type")), Nullable: rapid.Bool().Draw(t, "nullable")}
		values := slices.Concat(testValues[c.Type].literals, testValues[c.Type].between)
		if c.Nullable {
			values = append(values, Null())
		}
		var longer [][]Value
		for _, row := range rows {
			for _, v := range values {
				longer = append(longer, append(slices.Clone(row), v))
			}
		}
		s.Columns, rows = append(s.Columns, c), longer
	}
	return s, names, rows
}

// drawExpressions divides all rows by comparisons, and sometimes gets the other half wrong.
func drawExpressions(t *rapid.T, s *metasrvpb.TableSchema) []*metasrvpb.PartitionExpression {
	opposite := []metasrvpb.PartitionOperator{0, opNotEqual, opEqual, opGreaterOrEqual, opGreater, opLessOrEqual, opLess}
	all := []*metasrvpb.PartitionExpression{allOf()}
	for range rapid.IntRange(1, 5).Draw(t, "cuts") {
		i, c := rapid.IntRange(0, len(all)-1).Draw(t, "partition"), rapid.SampledFrom(s.Columns).Draw(t, "column")
		literals, ops := rapid.SampledFrom(append(slices.Clone(testValues[c.Type].literals), Null())), rapid.SampledFrom(opposite[1:])
		op, v, term := ops.Draw(t, "op"), literals.Draw(t, "value"), slices.Clip(all[i].AnyOf[0].AllOf)
		all[i] = allOf(append(term, compareTo(c.Name, op, v))...)
		if op = opposite[op]; rapid.IntRange(0, 4).Draw(t, "mistake") == 4 {
			op, v = ops.Draw(t, "op"), literals.Draw(t, "value")
		}
		all = append(all, allOf(append(term, compareTo(c.Name, op, v))...))
	}
	for len(all) > 2 && rapid.Bool().Draw(t, "join") {
		into := all[rapid.IntRange(1, len(all)-1).Draw(t, "into")]
		into.AnyOf, all = append(into.AnyOf, all[0].AnyOf...), all[1:]
	}
	return all
}

// rowIn parses the example row of an error.
func rowIn(err error, s *metasrvpb.TableSchema) (row []Value) {
	for k, pair := range strings.Split(regexp.MustCompile(`the row \((.*?)\)`).FindStringSubmatch(err.Error())[1], ", ") {
		text := pair[len("a = "):]
		i, _ := strconv.ParseInt(text, 10, 64)
		u, _ := strconv.ParseUint(text, 10, 64)
		f, _ := strconv.ParseFloat(text, 64)
		str, _ := strconv.Unquote(strings.ReplaceAll(text, "'", `"`))
		if row = append(row, Null()); text != "NULL" {
			row[k] = bound(Null(), Bool(text == "true"), Int64(i), Uint64(u), Float64(f), String(str))[s.Columns[k].Type]
		}
	}
	return row
}

func TestExpressionsAgainstBruteForce(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		s, names, rows := drawTable(t)
		rule := &metasrvpb.ExpressionRule{Columns: names}
		for _, e := range drawExpressions(t, s) {
			alone := &metasrvpb.ExpressionRule{Columns: names, Partitions: []*metasrvpb.PartitionExpression{e}}
			if slices.ContainsFunc(rows, func(row []Value) bool { return matching(alone, row) != nil }) {
				rule.Partitions = append(rule.Partitions, e)
			} else if _, err := newExpression(alone, s); err == nil || !strings.Contains(err.Error(), "no rows") {
				t.Fatalf("%v has no rows, but: %v", e, err)
			}
		}
		p, err := newExpression(rule, s)
		if err != nil {
			if len(rule.Partitions) > 0 {
				if n := len(matching(rule, rowIn(err, s))); n == 1 || (n == 0) != strings.Contains(err.Error(), "no partition") {
					t.Fatalf("%v, but it belongs to %d", err, n)
				}
			}
			return
		}
		k := rapid.IntRange(0, len(names)-1).Draw(t, "filtered")
		filter := where(names[k], Op(rapid.IntRange(int(OpEqual), int(OpGreaterOrEqual)).Draw(t, "filter")), rapid.SampledFrom(rows).Draw(t, "row")[k])
		left := p.Prune([]Condition{filter})
		for _, row := range rows {
			var point []Condition
			for k, v := range row {
				if point = append(point, where(names[k], OpEqual, v)); v.IsNull() {
					point[k] = where(names[k], OpIsNull)
				}
			}
			want := matching(rule, row)
			if got, _ := p.Find(row...); !slices.Equal(want, []int{got}) || !slices.Equal(want, p.Prune(point)) {
				t.Fatalf("%v matches %v, is found in %d, and pruned to %v", row, want, got, p.Prune(point))
			}
			if holds(filter, row[k], s.Columns[k].Type) && !slices.Contains(left, want[0]) {
				t.Fatalf("%v prunes the partition of %v", filter, row)
			}
		}
		checkStoredRule(t, rule, s, rows)
	})
}

// checkStoredRule returns the result of FromExpressions, which must group rows as rule does.
func checkStoredRule(t *rapid.T, rule *metasrvpb.ExpressionRule, s *metasrvpb.TableSchema, rows [][]Value) *metasrvpb.PartitionRule {
	stored, _ := FromExpressions(rule, s)
	p, err := New(stored, s)
	if err != nil || p.Len() != len(rule.Partitions) {
		t.Fatalf("%v is stored as %v: %v", rule, stored, err)
	}
	parts, _ := p.Split(rule.Columns, rows)
	seen := map[int]bool{}
	for _, part := range parts {
		want := matching(rule, rows[part.Rows[0]])
		if seen[want[0]] || slices.ContainsFunc(part.Rows, func(i int) bool { return !slices.Equal(matching(rule, rows[i]), want) }) {
			t.Fatalf("partition %d of %v is none of %v", part.Partition, stored, rule)
		}
		seen[want[0]] = true
	}
	return stored
}

func TestExpressionsOfRangesAreStoredAsRanges(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		s, names, rows := drawTable(t)
		order := rapid.Permutation(s.Columns).Draw(t, "order")
		bounds := make([][]Value, rapid.IntRange(1, 5).Draw(t, "bounds"))
		var columns []string
		for _, c := range order {
			columns = append(columns, c.Name)
			for i, b := range bounds {
				v := rapid.SampledFrom(append(slices.Clone(testValues[c.Type].literals), MaxValue())).Draw(t, "value")
				if i == 0 || slices.Contains(b, MaxValue()) {
					v = MaxValue()
				}
				bounds[i] = append(b, v)
			}
		}
		slices.SortFunc(bounds, compareRows)
		p, err := New(rangeRule(columns, slices.CompactFunc(bounds, slices.Equal)...), s)
		if err != nil {
			t.Fatal(err)
		}
		rule := &metasrvpb.ExpressionRule{Columns: names, Partitions: p.Expressions()}
		parts, _ := p.Split(names, rows)
		for _, part := range parts {
			for _, i := range part.Rows {
				if got := matching(rule, rows[i]); !slices.Equal(got, []int{part.Partition}) {
					t.Fatalf("%v is in range %d, but matches %v", rows[i], part.Partition, got)
				}
			}
		}
		rule.Partitions = slices.DeleteFunc(rule.Partitions, func(e *metasrvpb.PartitionExpression) bool { return e.AnyOf == nil })
		slices.Reverse(rule.Partitions)
		if stored := checkStoredRule(t, rule, s, rows); stored.GetRange() == nil {
			t.Fatalf("the ranges %v of %v are stored as %v", p.bounds, columns, stored)
		}
	})
}

// grid returns a rule with 64 × 64 partitions. The bounds of a move by shift with each range of b.
func grid(shift int) (*metasrvpb.ExpressionRule, *metasrvpb.TableSchema) {
	side := func(column string, i, offset int) []*metasrvpb.PartitionComparison {
		from := int64(100*i + offset)
		return []*metasrvpb.PartitionComparison{compareTo(column, opGreaterOrEqual, Int64(from)), compareTo(column, opLess, Int64(from+100))}[max(0, 1-i):min(2, 64-i)]
	}
	rule := &metasrvpb.ExpressionRule{Columns: []string{"a", "b"}}
	for i := range MaxPartitions {
		rule.Partitions = append(rule.Partitions, allOf(append(side("a", i/64, i%64*shift), side("b", i%64, 0)...)...))
	}
	return rule, &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "a", Type: tInt}, {Name: "b", Type: tInt}}}
}

func TestLimitsOfExpressions(t *testing.T) {
	rule, s := grid(0)
	if stored, err := FromExpressions(rule, s); err != nil || !proto.Equal(stored.GetExpression(), rule) {
		t.Errorf("the largest grid is not stored: %v", err)
	}
	if _, err := FromExpressions(grid(1)); err == nil || !strings.Contains(err.Error(), "too complex") {
		t.Errorf("a staggered grid: %v", err)
	}
	for want, c := range map[string]*metasrvpb.PartitionComparison{
		`"" is not a partition column`: nil,
		"operator 9":                   compareTo("a", 9, Int64(1)),
		"'x' is not a value":           compareTo("a", opLess, String("x")),
		"MAXVALUE is not a value":      compareTo("a", opLess, MaxValue()),
	} {
		rule.Partitions = []*metasrvpb.PartitionExpression{allOf(c)}
		if _, err := FromExpressions(rule, s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func BenchmarkCheckGrid(b *testing.B) {
	rule, s := grid(0)
	for b.Loop() {
		newExpression(rule, s)
	}
}
