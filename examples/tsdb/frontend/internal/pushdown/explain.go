package pushdown

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// explain returns n with the rewritten plan, in which each table describes its sub-queries.
func (p planner) explain(n *plan.DescribeQuery) (sql.Node, error) {
	if p.Cluster == nil {
		return n, nil
	}
	rewritten, err := p.rewrite(n.Query())
	if err != nil {
		return nil, err
	}
	described, err := explainer{planner: p, executes: n.Format.Analyze}.describe(rewritten)
	return n.WithQuery(described), err
}

// explainer describes the tables of a statement or subquery.
type explainer struct {
	planner
	// executes is true for EXPLAIN ANALYZE, whose subqueries must stay as they are.
	executes bool
	// outerFields is the length of the outer row of a subquery.
	outerFields int
	correlated  bool
}

func (x explainer) describe(n sql.Node) (sql.Node, error) {
	if insert, ok := n.(*plan.InsertInto); ok {
		source, err := x.describe(insert.Source)
		return insert.WithSource(source), err
	}
	n, _, err := transform.NodeWithOpaque(n, func(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
		if t, ok := n.(*plan.ResolvedTable); ok {
			described, err := x.describeTable(t)
			return described, transform.NewTree, err
		}
		return transform.OneNodeExprsWithNode(n, x.describeSubquery)
	})
	return n, err
}

// describeSubquery describes e if it is a subquery in an expression of n.
func (x explainer) describeSubquery(n sql.Node, e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
	subquery, ok := e.(*plan.Subquery)
	if !ok || x.executes {
		return e, transform.SameTree, nil
	}
	for _, child := range n.Children() {
		x.outerFields += len(child.Schema())
	}
	x.correlated = !subquery.Correlated().Empty()
	inner, _, err := transform.Node(subquery.Query, plan.PrependRowInPlan(make(sql.Row, x.outerFields), false))
	if err == nil && !x.correlated {
		inner, err = x.rewrite(inner)
	}
	if err == nil {
		inner, err = x.describe(inner)
	}
	return subquery.WithQuery(inner), transform.NewTree, err
}

func (x explainer) describeTable(n *plan.ResolvedTable) (sql.Node, error) {
	var s *scan
	switch t := n.UnderlyingTable().(type) {
	case *scan:
		s = t
	case Table:
		if x.correlated && !x.disabled {
			return &describedTable{n, x.Next, []string{"on datanodes: planned for each outer row"}}, nil
		}
		s = scan{}.as(t)
	default:
		return n, nil
	}
	route, tasks, err := x.Cluster.PlanScan(x.ctx, s.source.Definition(), s.conditions)
	if err != nil {
		return nil, x.ToSQLError(err)
	}
	return &describedTable{n, x.Next, append(describeScan(s), describeRegions(route, tasks)...)}, nil
}

func describeScan(s *scan) []string {
	var steps, conditions []string
	for _, c := range s.conditions {
		conditions = append(conditions, describeCondition(c))
	}
	if len(conditions) > 0 {
		steps = append(steps, "filter "+strings.Join(conditions, " AND "))
	}
	columns := columnNames(s)
	if s.reduction != nil {
		columns, steps = s.reduction.Columns, append(steps, s.reduction.String())
	}
	if s.shared != nil {
		steps = append(steps, "read once for both sides")
	}
	return []string{fmt.Sprint("columns: ", columns), "on datanodes: " + cmp.Or(strings.Join(steps, "; "), "all rows")}
}

var operators = map[tsdbpb.Comparison]string{
	eq: "=", ne: "<>", lt: "<", le: "<=", gt: ">", ge: ">=", in: "IN", isNull: "IS NULL", isNotNull: "IS NOT NULL",
}

func describeCondition(c cluster.Condition) string {
	var values []string
	for _, v := range c.Values {
		values = append(values, column.ToPartitionValue(v).String())
	}
	operand := abbreviate(values)
	if c.Comparison == in {
		operand = "(" + operand + ")"
	}
	return strings.TrimSpace(c.Column + " " + operators[c.Comparison] + " " + operand)
}

// describeRegions lists the pruned regions, and the nodes of each other region in the order in
// which they are asked.
func describeRegions(route *client.TableRoute, tasks []client.ReadTask) []string {
	endpoints := map[int][]client.Endpoint{}
	for _, task := range tasks {
		endpoints[task.Region.Partition] = task.Endpoints
	}
	var pruned, asked []string
	for _, region := range route.Regions {
		name := region.ID.String()
		if rule, err := route.Partitioner(); err == nil && rule.Name(region.Partition) != "" {
			name += " (" + rule.Name(region.Partition) + ")"
		}
		replicas, read := endpoints[region.Partition]
		if !read {
			pruned = append(pruned, name)
			continue
		}
		nodes := make([]string, len(replicas))
		for i, e := range replicas {
			if nodes[i] = "node " + e.NodeID.String(); e == region.Leader {
				nodes[i] += " (leader)"
			}
		}
		asked = append(asked, "region "+name+": "+cmp.Or(strings.Join(nodes, ", then "), "no replica"))
	}
	summary := fmt.Sprintf("regions: %d of %d, pruned: %s", len(tasks), len(route.Regions), cmp.Or(abbreviate(pruned), "none"))
	return append([]string{summary}, asked...)
}

// abbreviate joins the first items of a list, and counts the rest.
func abbreviate(items []string) string {
	const shown = 16
	if len(items) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:shown], ", "), len(items)-shown)
	}
	return strings.Join(items, ", ")
}

// describedTable is a table that prints its sub-queries.
type describedTable struct {
	*plan.ResolvedTable
	builder sql.NodeExecBuilder
	lines   []string
}

// String implements sql.Node.
func (t *describedTable) String() string {
	p := sql.NewTreePrinter()
	_ = p.WriteNode("Table") // these calls fail only in another order
	_ = p.WriteChildren(append([]string{"name: " + t.Name()}, t.lines...)...)
	return p.String()
}

// RowIter implements sql.ExecSourceRel, for EXPLAIN ANALYZE.
func (t *describedTable) RowIter(ctx *sql.Context, row sql.Row) (sql.RowIter, error) {
	return t.builder.Build(ctx, t.ResolvedTable, row)
}
