// Package pushdown moves the work of an SQL plan to the datanodes.
//
// It removes no operator from a plan. It only lets a table return fewer rows, on which the
// operators compute the same result. So datanodes evaluate no SQL expression, and it does no harm
// if they return more rows than needed.
//
// A plan is rewritten each time it is executed. Parameters of prepared statements and the outer
// columns of correlated subqueries are constants by then.
package pushdown

import (
	"context"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
)

// Table is a table whose rows are on datanodes.
type Table interface {
	sql.ProjectedTable
	// Definition returns the table with all its columns.
	Definition() *cluster.Table
	// Scan returns the rows that match all conditions.
	Scan(ctx *sql.Context, conditions []cluster.Condition) (sql.RowIter, error)
}

// Cluster runs sub-queries. See cluster.Cluster for the methods.
type Cluster interface {
	Reduce(context.Context, *cluster.Table, []cluster.Condition, query.Query) (*query.Result, error)
	PlanScan(context.Context, *cluster.Table, []cluster.Condition) (*client.TableRoute, []client.ReadTask, error)
}

const variableName = "tsdb_pushdown"

// Variable returns the definition of the session variable that turns the pushdown on and off. It
// must be registered before a Builder is used.
func Variable() sql.SystemVariable {
	return &sql.MysqlSystemVariable{
		Name: variableName, Scope: sql.GetMysqlScope(sql.SystemVariableScope_Session), Dynamic: true,
		Type: types.NewSystemBoolType(variableName), Default: int8(1),
	}
}

// Builder rewrites an analyzed statement or subquery, and executes it.
type Builder struct {
	// Next executes the rewritten plan.
	Next sql.NodeExecBuilder
	// Cluster may be nil. Then only filters are pushed down.
	Cluster Cluster
	// ToSQLError converts the errors of Cluster.
	ToSQLError func(error) error
	// indexes is set in the copy that runs the correlated subqueries of one statement.
	indexes map[string]*index
}

// Build implements sql.NodeExecBuilder.
func (b *Builder) Build(ctx *sql.Context, n sql.Node, row sql.Row) (sql.RowIter, error) {
	enabled, err := ctx.GetSessionVariable(ctx, variableName)
	if err != nil {
		return nil, err
	}
	p := planner{Builder: b, ctx: ctx, disabled: enabled == int8(0)}
	if describe, ok := n.(*plan.DescribeQuery); ok {
		n, err = p.explain(describe)
	} else if n, err = b.withIndexes(n); err == nil {
		n, err = p.rewrite(n)
	}
	if err != nil {
		return nil, err
	}
	return b.Next.Build(ctx, n, row)
}

// planner rewrites one plan.
type planner struct {
	*Builder
	ctx      *sql.Context
	disabled bool
}

// rewrite applies the rules from the root down, so that the rule that covers most of the plan wins.
func (p planner) rewrite(n sql.Node) (sql.Node, error) {
	if p.disabled {
		return n, nil
	}
	if insert, ok := n.(*plan.InsertInto); ok { // the source is not among the children
		source, err := p.rewrite(insert.Source)
		return insert.WithSource(source), err
	}
	if reduced, err := p.pushReduction(n); reduced != nil || err != nil {
		return reduced, err
	}
	if _, isFilter := n.(*plan.Filter); isFilter || p.indexes != nil && len(n.Children()) == 0 {
		if r := trace(n); r.isPlain() {
			s, _ := p.newScan(r)
			return withScan(n, s)
		}
	}
	return p.rewriteChildren(n)
}

// pushReduction applies the rule for n. Like each rule, it returns nil if the rule doesn't fit.
func (p planner) pushReduction(n sql.Node) (sql.Node, error) {
	if p.Cluster == nil {
		return nil, nil
	}
	switch n := n.(type) {
	case *plan.GroupBy:
		return p.pushGroupBy(n)
	case *plan.Distinct:
		return p.pushDistinct(n)
	case *plan.Limit:
		return p.pushLimit(n)
	case *planfix.Join:
		return p.pushLatestJoin(n)
	case *plan.Filter:
		if ranked, err := p.pushRank(n); ranked != nil || err != nil {
			return ranked, err
		}
		return p.pushLatestSubquery(n, n.Expression)
	}
	return nil, nil
}

func (p planner) rewriteChildren(n sql.Node) (sql.Node, error) {
	children, changed := slices.Clone(n.Children()), false
	for i, child := range children {
		if !readsTable(child) {
			continue
		}
		var err error
		if children[i], err = p.rewrite(child); err != nil {
			return nil, err
		}
		changed = changed || children[i] != child
	}
	if !changed {
		return n, nil
	}
	return n.WithChildren(children...)
}

// readsTable reports whether n or a node below it is a Table.
func readsTable(n sql.Node) bool {
	if t, ok := n.(*plan.ResolvedTable); ok {
		table, _ := tableOf(t)
		return table != nil
	}
	return n != nil && slices.ContainsFunc(n.Children(), readsTable)
}
