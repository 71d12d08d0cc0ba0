package engine

import (
	"fmt"
	"slices"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxComparisons limits the size of PARTITION ON COLUMNS, once AND is distributed over OR.
const maxComparisons = 1 << 16

var errTooManyComparisons = fmt.Errorf("the expressions expand to more than %d comparisons", maxComparisons)

// comparison compares a column with a literal, or with NULL if Value is nil.
type comparison struct {
	Column string
	Op     metasrvpb.PartitionOperator
	Value  *partitionBoundLiteral
}

// disjunction is an expression as an OR of ANDs.
type disjunction [][]comparison

func (d disjunction) size() (n int) {
	for _, term := range d {
		n += max(1, len(term))
	}
	return n
}

var (
	partitionOperators = map[string]metasrvpb.PartitionOperator{
		ast.EqualStr:        metasrvpb.PartitionOperator_PARTITION_OPERATOR_EQUAL,
		ast.NotEqualStr:     metasrvpb.PartitionOperator_PARTITION_OPERATOR_NOT_EQUAL,
		ast.LessThanStr:     metasrvpb.PartitionOperator_PARTITION_OPERATOR_LESS,
		ast.LessEqualStr:    metasrvpb.PartitionOperator_PARTITION_OPERATOR_LESS_OR_EQUAL,
		ast.GreaterThanStr:  metasrvpb.PartitionOperator_PARTITION_OPERATOR_GREATER,
		ast.GreaterEqualStr: metasrvpb.PartitionOperator_PARTITION_OPERATOR_GREATER_OR_EQUAL,
		ast.IsNullStr:       metasrvpb.PartitionOperator_PARTITION_OPERATOR_EQUAL,
		ast.IsNotNullStr:    metasrvpb.PartitionOperator_PARTITION_OPERATOR_NOT_EQUAL,
	}
	mirroredOperators = map[string]string{"=": "=", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
)

// addExpressions adds the expressions of PARTITION ON COLUMNS.
func (c *partitionClause) addExpressions(list []ast.Expr) {
	c.Kind = kindExpressions
	size := 0
	for _, e := range list {
		d, err := toDisjunction(e)
		if size += d.size(); size > maxComparisons {
			err = errTooManyComparisons
		}
		if err != nil {
			c.Refused = "PARTITION ON COLUMNS: " + err.Error()
			return
		}
		c.Expressions = append(c.Expressions, d)
	}
}

func toDisjunction(e ast.Expr) (disjunction, error) {
	switch e := e.(type) {
	case *ast.ParenExpr:
		return toDisjunction(e.Expr)
	case *ast.OrExpr:
		return joinExpressions(e.Left, e.Right, false)
	case *ast.AndExpr:
		return joinExpressions(e.Left, e.Right, true)
	case ast.BoolVal:
		if e {
			return disjunction{nil}, nil
		}
	case *ast.IsExpr:
		if name, ok := e.Expr.(*ast.ColName); ok && partitionOperators[e.Operator] != 0 {
			return disjunction{{{Column: name.Name.String(), Op: partitionOperators[e.Operator]}}}, nil
		}
	case *ast.ComparisonExpr:
		left, op, right := e.Left, e.Operator, e.Right
		if _, ok := right.(*ast.ColName); ok {
			left, op, right = right, mirroredOperators[op], left
		}
		name, isColumn := left.(*ast.ColName)
		if value, ok := toPartitionBoundLiteral(right); ok && isColumn && partitionOperators[op] != 0 {
			return disjunction{{{Column: name.Name.String(), Op: partitionOperators[op], Value: &value}}}, nil
		}
	}
	return nil, fmt.Errorf("%.200s is not supported: compare a column with a literal by =, !=, <, <=, > or >=, and join with AND and OR", ast.String(e))
}

// joinExpressions returns left AND right, or else left OR right.
func joinExpressions(left, right ast.Expr, and bool) (joined disjunction, _ error) {
	a, err := toDisjunction(left)
	if err != nil {
		return nil, err
	}
	b, err := toDisjunction(right)
	switch {
	case err != nil:
		return nil, err
	case a.size()+b.size() > maxComparisons, and && a.size()*len(b)+b.size()*len(a) > maxComparisons:
		return nil, errTooManyComparisons
	case !and:
		return append(a, b...), nil
	}
	for _, x := range a {
		for _, y := range b {
			joined = append(joined, slices.Concat(x, y))
		}
	}
	return joined, nil
}
