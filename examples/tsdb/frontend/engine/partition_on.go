package engine

import (
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// Values of optionPartitionKind, besides the keywords of PARTITION BY.
const (
	// kindExpressions is PARTITION ON COLUMNS. The stored rule may be a range rule.
	kindExpressions = "expressions"
	// kindRangeLists is RANGE COLUMNS with bounds as in MySQL: (1, 2), and not ((1, 2)).
	kindRangeLists = "range_lists"
)

// buildExpressionRule returns the checked rule for PARTITION ON COLUMNS.
func buildExpressionRule(c *partitionClause, s *metasrvpb.TableSchema, names []string, columns []*sql.Column) (*metasrvpb.PartitionRule, error) {
	rule := &metasrvpb.ExpressionRule{Columns: names}
	for _, d := range c.Expressions {
		e := &metasrvpb.PartitionExpression{}
		for _, comparisons := range d {
			term, err := buildTerm(comparisons, columns)
			if err != nil {
				return nil, err
			}
			e.AnyOf = append(e.AnyOf, term)
		}
		rule.Partitions = append(rule.Partitions, e)
	}
	stored, err := partition.FromExpressions(rule, s)
	return stored, toMySQLError(err)
}

func buildTerm(comparisons []comparison, columns []*sql.Column) (_ *metasrvpb.PartitionTerm, err error) {
	term := &metasrvpb.PartitionTerm{}
	for _, c := range comparisons {
		k := slices.IndexFunc(columns, func(col *sql.Column) bool { return strings.EqualFold(col.Name, c.Column) })
		if k < 0 {
			return nil, sqlError(erUnknownPartitionColumn, "HY000", "PARTITION ON COLUMNS: '%s' is not in the list of columns", c.Column)
		}
		value := partition.Null().Proto()
		if c.Value != nil {
			if value, err = parsePartitionBound(*c.Value, widenColumn(*columns[k])); err != nil {
				return nil, sqlError(1654, "HY000", "PARTITION ON COLUMNS: %s", err)
			}
		}
		term.AllOf = append(term.AllOf, &metasrvpb.PartitionComparison{Column: columns[k].Name, Op: c.Op, Value: value})
	}
	return term, nil
}

// widenColumn returns c with the type of the literals that it can be compared with. For example, a
// TINYINT may be less than 128, and a DATE may be before noon.
func widenColumn(c sql.Column) *sql.Column {
	switch {
	case column.IsBool(c.Type):
	case types.IsUnsigned(c.Type):
		c.Type = types.Uint64
	case types.IsSigned(c.Type):
		c.Type = types.Int64
	case types.IsTime(c.Type):
		c.Type = types.DatetimeMaxPrecision
	}
	return &c
}

// formatExpressions returns the expression of each partition in SQL. It returns nil if the rule is
// shown as PARTITION BY.
func formatExpressions(t *cluster.Table, rule *metasrvpb.PartitionRule) (texts []string) {
	if rule.GetExpression() == nil && t.Schema.GetOptions()[optionPartitionKind] != kindExpressions {
		return nil
	}
	p, err := partition.New(rule, t.Schema)
	if err != nil {
		return nil
	}
	for _, e := range p.Expressions() {
		if len(e.GetAnyOf()) == 0 {
			return nil // only a range rule can have a partition without possible rows
		}
		texts = append(texts, partition.FormatExpression(e, func(c *metasrvpb.PartitionComparison) (string, string) {
			col, _ := t.Column(c.GetColumn())
			return sql.QuoteIdentifier(c.GetColumn()), formatPartitionBound(c.GetValue(), col)
		}))
	}
	return texts
}
