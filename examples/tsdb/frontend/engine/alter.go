package engine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/planbuilder"
	"github.com/dolthub/vitess/go/mysql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const alterRefusal = "this ALTER TABLE is not supported: use ADD COLUMN, DROP COLUMN, RENAME COLUMN, RENAME TO or COMMENT"

func (n *alterNode) run(ctx *sql.Context) error {
	name, clauses := n.statement.Table, n.statement.Statements
	database := cmp.Or(name.DbQualifier.String(), ctx.GetCurrentDatabase())
	if database == "" {
		return sql.ErrNoDatabaseSelected.New()
	}
	found, _, err := n.parser.catalog.Table(ctx, database, name.Name.String())
	if err != nil {
		return err
	}
	t, ok := found.(*table)
	comments, partitions := scanAlter(ctx.Query())
	if !ok || partitions || len(clauses) == 0 {
		return notSupported(alterRefusal)
	}
	changer, ok := t.store.(cluster.TableChanger)
	if !ok {
		return notSupported("ALTER TABLE is not supported")
	}
	a := alteration{parser: n.parser, table: t.t}
	for _, c := range t.t.Schema.GetColumns() {
		a.columns = append(a.columns, c.GetName())
	}
	for i, clause := range clauses {
		if err := a.add(ctx, clause, comments[i]); err != nil {
			return err
		}
	}
	if len(a.changes) > 0 {
		connected, cancel := whileConnected(ctx)
		defer cancel()
		_, err = changer.ChangeTable(cluster.WithWarnings(connected, func(text string) { ctx.Warn(mysql.ERUnknownError, "%s", text) }), t.t, a.changes...)
	}
	if err == nil {
		warnOfMinutes(ctx, a.comment)
	}
	return toMySQLError(err)
}

// scanAlter finds what the parser drops of an ALTER TABLE: the COMMENT of each clause by the
// clause's index, and whether the statement is about partitions.
func scanAlter(query string) (comments map[int]*string, partitions bool) {
	comments = map[int]*string{}
	tokens := ast.NewStringTokenizer(query)
	for clause, depth, previous := 0, 0, 0; ; {
		token, text := tokens.Scan()
		switch {
		case token == 0 || token == ';' || token == ast.LEX_ERROR:
			return comments, partitions
		case token == '=' || token == ast.COMMENT:
			continue
		case token == '(':
			depth++
		case token == ')':
			depth--
		case token == ',' && depth == 0:
			clause++
		case token == ast.PARTITION || token == ast.PARTITIONING && previous == ast.REMOVE:
			partitions = true
		case token == ast.STRING && previous == ast.COMMENT_KEYWORD:
			comments[clause] = new(string(text))
		}
		previous = token
	}
}

// alteration translates the clauses of an ALTER TABLE, in their order.
type alteration struct {
	parser parser
	table  *cluster.Table
	// columns has the names of the columns after changes.
	columns []string
	changes []*metasrvpb.TableChange
	// comment is the new comment of the table, if any.
	comment string
}

func (a *alteration) add(ctx *sql.Context, clause *ast.DDL, comment *string) error {
	switch {
	case clause.Action == ast.RenameStr:
		return a.renameTable(ctx, clause)
	case clause.ColumnAction == ast.DropStr || clause.ColumnAction == ast.RenameStr:
		return a.dropOrRenameColumn(clause)
	}
	alone := &ast.AlterTable{Table: clause.Table, Statements: []*ast.DDL{clause}, Auth: ast.AuthInformation{AuthType: ast.AuthType_IGNORE}}
	bound, _, err := planbuilder.New(ctx, a.parser.catalog, nil, a.parser).BindOnly(alone, "", nil)
	if err != nil {
		return err
	}
	if add, ok := bound.(*plan.AddColumn); ok {
		return a.addColumn(add)
	}
	if block, ok := bound.(*plan.Block); !ok || len(block.Children()) > 0 { // an option is an empty block
		return notSupported(alterRefusal)
	}
	if comment == nil {
		ctx.Warn(mysql.ERNotSupportedYet, "table options other than COMMENT have no effect")
		return nil
	}
	a.comment = *comment
	changes, err := commentChanges(a.table, *comment)
	a.changes = append(a.changes, changes...)
	return err
}

func (a *alteration) indexOf(name string) int {
	if i := slices.Index(a.columns, name); i >= 0 {
		return i
	}
	lower := strings.ToLower(name) // see cluster.Table.Column
	return slices.IndexFunc(a.columns, func(c string) bool { return strings.EqualFold(c, name) || strings.ToLower(c) == lower })
}

func (a *alteration) addColumn(n *plan.AddColumn) error {
	c, err := column.FromSQL(n.Column())
	switch {
	case err != nil:
		return notSupported("%s", err)
	case a.indexOf(c.GetName()) >= 0:
		return duplicateColumnError(c.GetName())
	case n.Order() != nil && a.indexOf(n.Order().AfterColumn) != len(a.columns)-1:
		return notSupported("FIRST and AFTER are not supported: a new column is the last")
	case !c.GetNullable() && !n.Column().PrimaryKey:
		return notSupported("column %s: NOT NULL is not supported for a new column, which is NULL in the stored rows", c.GetName())
	case len(a.columns) >= cluster.MaxColumns:
		return sqlError(erTooManyFields, "HY000", "Too many columns: at most %d are allowed", cluster.MaxColumns)
	}
	change := tableschema.AddColumn(c)
	change.GetAddColumn().PrimaryKey = n.Column().PrimaryKey
	a.columns, a.changes = append(a.columns, c.GetName()), append(a.changes, change)
	return nil
}

func (a *alteration) dropOrRenameColumn(clause *ast.DDL) error {
	name, to := clause.Column.String(), clause.ToColumn.String()
	i, drops := a.indexOf(name), clause.ColumnAction == ast.DropStr
	switch {
	case i < 0 && drops:
		return sqlError(mysql.ERCantDropFieldOrKey, "42000", "Can't DROP '%s': the table has no such column", name)
	case i < 0:
		return sqlError(mysql.ERBadFieldError, "42S22", "Unknown column '%s' in '%s'", name, a.table.Name.Table)
	case drops:
		a.changes = append(a.changes, tableschema.DropColumn(a.columns[i]))
		a.columns = slices.Delete(a.columns, i, i+1)
	case a.indexOf(to) >= 0 && a.indexOf(to) != i:
		return duplicateColumnError(to)
	case to != a.columns[i]:
		a.changes = append(a.changes, tableschema.RenameColumn(a.columns[i], to))
		a.columns[i] = to
	}
	return nil
}

func duplicateColumnError(name string) error {
	return sqlError(mysql.ERDupFieldName, "42S21", "Duplicate column name '%s'", name)
}

func (a *alteration) renameTable(ctx *sql.Context, clause *ast.DDL) error {
	if len(clause.ToTables) != 1 {
		return notSupported("renaming several tables at once is not supported: use a statement for each")
	}
	to := clause.ToTables[0]
	if !strings.EqualFold(cmp.Or(to.DbQualifier.String(), ctx.GetCurrentDatabase()), a.table.Name.Schema) {
		return notSupported("moving a table to another database is not supported: write %s.%s", a.table.Name.Schema, to.Name)
	}
	a.changes = append(a.changes, tableschema.RenameTable(to.Name.String()))
	return nil
}
