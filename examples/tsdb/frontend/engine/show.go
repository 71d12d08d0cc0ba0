package engine

import (
	"fmt"
	"io"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// addPartitionsToShowCreate is the analyzer rule that adds PARTITION BY to the output of SHOW
// CREATE TABLE.
func addPartitionsToShowCreate(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	return transform.Node(n, func(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
		show, ok := n.(*plan.ShowCreateTable)
		if !ok || show.IsView {
			return n, transform.SameTree, nil
		}
		resolved, ok := show.Child.(*plan.ResolvedTable)
		if !ok {
			return n, transform.SameTree, nil
		}
		t, ok := resolved.UnderlyingTable().(*table)
		if !ok {
			return n, transform.SameTree, nil
		}
		escaped, err := escapeShowComments(show, resolved, t)
		return &showCreateTableNode{show: escaped, table: t}, transform.NewTree, err
	})
}

// escapeShowComments returns a copy of show with the table and column comments escaped.
// go-mysql-server itself escapes only quotes, and only in the table comment.
func escapeShowComments(show *plan.ShowCreateTable, resolved *plan.ResolvedTable, t *table) (*plan.ShowCreateTable, error) {
	escaped := t.withEscapedComments()
	child, err := resolved.ReplaceTable(escaped)
	if err != nil {
		return nil, err
	}
	with, err := show.WithChildren(child)
	if err != nil {
		return nil, err
	}
	with, err = with.(*plan.ShowCreateTable).WithTargetSchema(escaped.Schema())
	if err != nil {
		return nil, err
	}
	return with.(*plan.ShowCreateTable), nil
}

func (t *table) withEscapedComments() *table {
	p := *t
	p.t = &cluster.Table{Name: t.t.Name, ID: t.t.ID, Schema: proto.CloneOf(t.t.Schema), SchemaVersion: t.t.SchemaVersion}
	if comment := p.t.Schema.GetOptions()[optionComment]; comment != "" {
		p.t.Schema.Options[optionComment] = strings.ReplaceAll(comment, `\`, `\\`)
	}
	for _, c := range p.t.Schema.GetColumns() {
		c.Comment = escapeText(c.GetComment())
		c.Id = 0 // hides the default of an added tag, which CREATE TABLE would refuse
	}
	return newTable(p.store, p.t)
}

func escapeText(s string) string { return strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(s) }

// showCreateTableNode is a SHOW CREATE TABLE that includes the partition rule.
type showCreateTableNode struct {
	show  *plan.ShowCreateTable
	table *table
}

var _ sql.ExecSourceRel = (*showCreateTableNode)(nil)

// RowIter implements sql.ExecSourceRel.
func (s *showCreateTableNode) RowIter(ctx *sql.Context, row sql.Row) (sql.RowIter, error) {
	iter, err := rowexecBuilder.Build(ctx, s.show, row)
	if err != nil {
		return nil, err
	}
	rule, err := s.table.store.PartitionRule(ctx, s.table.t)
	if err != nil {
		return nil, toMySQLError(err)
	}
	if rule.GetRule() == nil {
		return iter, nil
	}
	return &showCreateIter{RowIter: iter, clause: formatPartitionClause(s.table.t, rule)}, nil
}

// Resolved implements sql.Node.
func (s *showCreateTableNode) Resolved() bool { return s.show.Resolved() }

// String implements sql.Node.
func (s *showCreateTableNode) String() string { return s.show.String() }

// Schema implements sql.Node.
func (s *showCreateTableNode) Schema() sql.Schema { return s.show.Schema() }

// Children implements sql.Node.
func (s *showCreateTableNode) Children() []sql.Node { return nil }

// WithChildren implements sql.Node.
func (s *showCreateTableNode) WithChildren(children ...sql.Node) (sql.Node, error) {
	if len(children) != 0 {
		return nil, sql.ErrInvalidChildrenNumber.New(s, len(children), 0)
	}
	return s, nil
}

// IsReadOnly implements sql.Node.
func (s *showCreateTableNode) IsReadOnly() bool { return true }

type showCreateIter struct {
	sql.RowIter
	clause string
}

// Next implements sql.RowIter.
func (i *showCreateIter) Next(ctx *sql.Context) (sql.Row, error) {
	row, err := i.RowIter.Next(ctx)
	if err != nil {
		if err == io.EOF { //nolint:errorlint // io.EOF is never wrapped here
			return nil, io.EOF
		}
		return nil, err
	}
	const statement = 1
	row = row.Copy()
	row[statement] = fmt.Sprint(row[statement]) + "\n" + i.clause
	return row, nil
}

// partitionLayout is a partition rule in the terms of SQL. It is zero for a table without a rule.
type partitionLayout struct {
	method         string
	columns, names []string
	// bounds has the comma-separated values of each upper bound of a range rule, or the expressions
	// of PARTITION ON COLUMNS.
	bounds []string
}

func newPartitionLayout(t *cluster.Table, rule *metasrvpb.PartitionRule) partitionLayout {
	var l partitionLayout
	var count int
	switch r := rule.GetRule().(type) {
	case *metasrvpb.PartitionRule_Hash:
		l.method, l.columns, count = "HASH", r.Hash.GetColumns(), int(r.Hash.GetPartitions())
		if len(l.columns) > 1 || t.Schema.GetOptions()[optionPartitionKind] == "key" {
			l.method = "KEY"
		}
	case *metasrvpb.PartitionRule_Range:
		l.method, l.columns, count = "RANGE COLUMNS", r.Range.GetColumns(), len(r.Range.GetBounds())
		for _, b := range r.Range.GetBounds() {
			l.bounds = append(l.bounds, formatRangeBound(t, l.columns, b))
		}
	case *metasrvpb.PartitionRule_Expression:
		l.columns, count = r.Expression.GetColumns(), len(r.Expression.GetPartitions())
	}
	if texts := formatExpressions(t, rule); texts != nil {
		l.method, l.bounds = "ON COLUMNS", texts
	}
	if l.names = partitionNames(t.Schema.GetOptions()); len(l.names) != count {
		l.names = make([]string, count)
		for i := range l.names {
			l.names[i] = fmt.Sprintf("p%d", i)
		}
	}
	return l
}

// formatPartitionClause returns the PARTITION BY clause of a table.
func formatPartitionClause(t *cluster.Table, rule *metasrvpb.PartitionRule) string {
	l := newPartitionLayout(t, rule)
	switch {
	case l.method == "":
		return "/* PARTITION BY of another kind */"
	case l.method == "ON COLUMNS":
		return fmt.Sprintf("PARTITION ON COLUMNS (%s)\n(%s)", quoteIdentifiers(l.columns), strings.Join(l.bounds, ",\n "))
	case l.bounds == nil:
		return fmt.Sprintf("PARTITION BY %s (%s)\nPARTITIONS %d", l.method, quoteIdentifiers(l.columns), len(l.names))
	}
	texts := make([]string, len(l.bounds))
	for i, bound := range l.bounds {
		switch asMySQL := t.Schema.GetOptions()[optionPartitionKind] == kindRangeLists; {
		case asMySQL && bound == "MAXVALUE":
			bound += strings.Repeat(",MAXVALUE", len(l.columns)-1)
		case !asMySQL && len(l.columns) > 1 && bound != "MAXVALUE":
			bound = "(" + bound + ")"
		}
		texts[i] = fmt.Sprintf("PARTITION %s VALUES LESS THAN (%s)", sql.QuoteIdentifier(l.names[i]), bound)
	}
	return fmt.Sprintf("PARTITION BY %s(%s)\n(%s)", l.method, quoteIdentifiers(l.columns), strings.Join(texts, ",\n "))
}

func formatRangeBound(t *cluster.Table, columns []string, b *metasrvpb.RangeBound) string {
	values := make([]string, len(b.GetValues()))
	isMax := true
	for i, v := range b.GetValues() {
		c, _ := t.Column(columns[i])
		values[i] = formatPartitionBound(v, c)
		isMax = isMax && v.GetMaxValue()
	}
	if isMax {
		return "MAXVALUE"
	}
	return strings.Join(values, ",")
}

func formatPartitionBound(m *metasrvpb.Value, c *metasrvpb.Column) string {
	if m.GetMaxValue() {
		return "MAXVALUE"
	}
	switch k := m.GetKind().(type) {
	case *metasrvpb.Value_BoolValue:
		if k.BoolValue {
			return "1"
		}
		return "0"
	case *metasrvpb.Value_StringValue:
		return "'" + escapeText(k.StringValue) + "'"
	case *metasrvpb.Value_TimestampValue:
		return "'" + column.Timestamp(k.TimestampValue).Time().Format(sql.TimestampDatetimeLayout) + "'"
	}
	v, err := partition.FromProto(m)
	if err != nil || c == nil {
		return "?"
	}
	return v.String()
}

func quoteIdentifiers(names []string) string {
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = sql.QuoteIdentifier(n)
	}
	return strings.Join(quoted, ",")
}
