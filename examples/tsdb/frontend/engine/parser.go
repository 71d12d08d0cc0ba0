package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/planbuilder"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/syntax"
)

// parser wraps go-mysql-server's parser. go-mysql-server passes the table comment to
// database.CreateTable, but not PARTITION BY or IF NOT EXISTS. So the wrapper encodes those clauses
// as JSON in the comment.
type parser struct {
	sql.Parser
	catalog sql.Catalog
}

// ParseSimple implements sql.Parser.
func (p parser) ParseSimple(query string) (ast.Statement, error) {
	stmt, err := p.Parser.ParseSimple(syntax.RewritePartitions(query))
	return finishParse(query, stmt, err)
}

// Parse implements sql.Parser.
func (p parser) Parse(ctx *sql.Context, query string, multi bool) (ast.Statement, string, string, error) {
	return p.ParseWithOptions(ctx, query, ';', multi, sql.LoadSqlMode(ctx).ParserOptions())
}

// ParseWithOptions implements sql.Parser.
func (p parser) ParseWithOptions(
	ctx context.Context, query string, delimiter rune, multi bool, options ast.ParserOptions,
) (ast.Statement, string, string, error) {
	text := syntax.RewritePartitions(syntax.KeepLiterals(query))
	stmt, parsed, remainder, err := p.Parser.ParseWithOptions(ctx, text, delimiter, multi, options)
	if err != nil { // few statements need this slow step
		stmt, parsed, remainder, err = p.Parser.ParseWithOptions(ctx, syntax.MakeParsable(text), delimiter, multi, options)
	}
	if session, ok := ctx.(*sql.Context); ok && err == nil {
		err = checkSettings(session, parsed)
	}
	stmt, err = finishParse(query, stmt, err)
	return p.translate(ctx, stmt), parsed, remainder, err
}

// ParseOneWithOptions implements sql.Parser.
func (p parser) ParseOneWithOptions(
	ctx context.Context, query string, options ast.ParserOptions,
) (ast.Statement, int, error) {
	stmt, next, err := p.Parser.ParseOneWithOptions(ctx, syntax.RewritePartitions(syntax.KeepLiterals(query)), options)
	stmt, err = finishParse(query, stmt, err)
	return p.translate(ctx, stmt), next, err
}

func (p parser) translate(ctx context.Context, stmt ast.Statement) ast.Statement {
	return syntax.Translate(ctx, p.injectAlter(stmt), func(s ast.SelectStatement) (sql.Schema, error) {
		session, ok := ctx.(*sql.Context)
		if !ok {
			return nil, errors.New("the statement has no session")
		}
		n, _, err := planbuilder.New(session, p.catalog, nil, p).BindOnly(s, "", nil)
		if err != nil {
			return nil, err
		}
		return n.Schema(), nil
	})
}

// finishParse validates and rewrites the parser's result. On error it must return a nil statement.
// In multi-statement mode, go-mysql-server ignores the error and runs any non-nil statement. A nil
// statement makes it parse again and report the error.
func finishParse(query string, stmt ast.Statement, err error) (ast.Statement, error) {
	if err == nil {
		stmt = rewriteShowKeys(stmt)
		err = checkAndRewriteStatement(stmt)
	} else if i := slices.IndexFunc(syntaxHints, func(h syntaxHint) bool { return h.pattern.MatchString(query) }); i >= 0 {
		err = fmt.Errorf("%s: %s", err.Error(), syntaxHints[i].instead)
	}
	if err != nil {
		return nil, err
	}
	return stmt, nil
}

// syntaxHint says what to write for syntax that MySQL accepts and go-mysql-server does not.
type syntaxHint struct {
	pattern *regexp.Regexp
	instead string
}

var syntaxHints = []syntaxHint{
	{regexp.MustCompile(`(?i)\bTIME\s+INDEX\b`), "use MySQL's column types, and replace TIME INDEX by adding the time to the PRIMARY KEY"},
	{regexp.MustCompile(`(?is)\bPARTITION\s+ON\b`), "PARTITION ON COLUMNS (a) (a < 10, a >= 10) must be the last clause of CREATE TABLE"},
	{regexp.MustCompile(`(?i)\bLESS\s+THAN\s+MAXVALUE\b`), "write VALUES LESS THAN (MAXVALUE)"},
	{regexp.MustCompile(`(?i)\bLESS\s+THAN\s*\([^)]*\)\s*ENGINE\b`), "remove ENGINE from the partitions"},
	{regexp.MustCompile(`(?i)\bWITH\s+ROLLUP\b`), "add the totals with UNION ALL"},
	{regexp.MustCompile(`(?i)\bINTERVAL\s+'[^']*'\s*[a-z]+_[a-z]+`), "add one INTERVAL for each part of the unit"},
	{regexp.MustCompile(`@\w+\s*:=`), "use a window function, such as ROW_NUMBER or LAG"},
}

// createTableOptions holds the parts of CREATE TABLE that go-mysql-server doesn't pass to
// CreateTable.
type createTableOptions struct {
	Comment     string
	IfNotExists bool
	Partition   *partitionClause
}

// partitionClause is a PARTITION BY clause.
type partitionClause struct {
	Kind       string // =
	Columns    []string
	Partitions string
	Names      []string
	Bounds     [][]partitionBoundLiteral
	// Expressions are those of PARTITION ON COLUMNS.
	Expressions []disjunction
	// Refused is the reason why the clause is not supported. It is empty if the clause is
	// supported.
	Refused string
}

// partitionBoundLiteral is a partition bound as written in the statement. For a byte string, Text
// contains the hexadecimal digits.
type partitionBoundLiteral struct {
	Text   string
	Quoted bool
	Hex    bool
	Max    bool
}

const sqlCommentOptionName = "comment"

// checkAndRewriteStatement rejects unsupported statements. It rewrites CREATE TABLE, SET and
// EXPLAIN in place, to work around go-mysql-server's limitations.
func checkAndRewriteStatement(stmt ast.Statement) error {
	if why := unsupportedReason(stmt); why != "" {
		return unsupportedError(why)
	}
	switch s := stmt.(type) {
	case *ast.DDL:
		if s.Action == ast.CreateStr && s.TableSpec != nil {
			encodeCreateTableOptions(s)
		}
	case *ast.Set:
		for _, v := range s.Exprs {
			rewriteSystemTimeZone(v)
		}
	case *ast.Explain:
		// Default to EXPLAIN PLAN, because go-mysql-server answers a plain EXPLAIN with a malformed
		// placeholder result.
		s.Plan = s.Plan || s.ExplainFormat == ""
	}
	return nil
}

// rewriteSystemTimeZone rewrites SET time_zone = 'SYSTEM' or 'Etc/UTC' to UTC. This database uses
// UTC regardless of the host's time zone.
func rewriteSystemTimeZone(v *ast.SetVarExpr) {
	value, ok := v.Expr.(*ast.SQLVal)
	if ok && v.Name.Name.EqualString("time_zone") && (strings.EqualFold(string(value.Val), "SYSTEM") || strings.EqualFold(string(value.Val), "Etc/UTC")) {
		v.Expr = ast.NewStrVal([]byte("+00:00"))
	}
}

func encodeCreateTableOptions(ddl *ast.DDL) {
	clause := createTableOptions{IfNotExists: ddl.IfNotExists, Partition: parsePartitionClause(ddl.TableSpec.PartitionOpt)}
	options := ddl.TableSpec.TableOpts[:0:0]
	for _, o := range ddl.TableSpec.TableOpts {
		if strings.EqualFold(o.Name, sqlCommentOptionName) {
			clause.Comment = o.Value
			continue
		}
		options = append(options, o)
	}
	text, err := json.Marshal(clause)
	if err != nil {
		panic(err) // the clause has only strings and booleans
	}
	options = append(options, &ast.TableOption{Name: sqlCommentOptionName, Value: string(text)})
	ddl.TableSpec.TableOpts = options
}

// decodeCreateTableOptions decodes the JSON that encodeCreateTableOptions stored in the table
// comment.
func decodeCreateTableOptions(comment string) (createTableOptions, error) {
	var c createTableOptions
	if err := json.Unmarshal([]byte(comment), &c); err != nil {
		return c, fmt.Errorf("CREATE TABLE did not come through the parser: %w", err)
	}
	return c, nil
}

func parsePartitionClause(o *ast.PartitionOption) *partitionClause {
	if o == nil {
		return nil
	}
	c := &partitionClause{Kind: strings.ToLower(o.PartitionType)}
	if o.Partitions != nil {
		c.Partitions = string(o.Partitions.Val)
	}
	switch {
	case o.IsLinear:
		c.Refused = "LINEAR is not supported"
	case o.KeyAlgorithm != "":
		c.Refused = "ALGORITHM is not supported"
	case o.SubPartition != nil:
		c.Refused = "SUBPARTITION is not supported"
	case c.Kind == "list":
		c.Refused = "PARTITION BY LIST is not supported, use RANGE COLUMNS, HASH or KEY"
	case o.Expr != nil:
		col, ok := o.Expr.(*ast.ColName)
		if !ok {
			c.Refused = fmt.Sprintf("PARTITION BY %s of an expression is not supported, name a column",
				strings.ToUpper(c.Kind))
			break
		}
		c.Columns = []string{col.Name.String()}
	}
	for _, col := range o.ColList {
		c.Columns = append(c.Columns, col.String())
	}
	for _, d := range o.Definitions {
		c.addBound(d)
	}
	return c
}

func (c *partitionClause) addBound(d *ast.PartitionDefinition) {
	values := ast.ValTuple{d.Limit}
	switch limit := d.Limit.(type) { // see syntax.RewritePartitions
	case ast.ValTuple:
		values = limit
	case *ast.ParenExpr:
		if tuple, ok := limit.Expr.(ast.ValTuple); ok {
			values = tuple
			if c.Kind == "range" {
				c.Kind = kindRangeLists
			}
		}
	}
	if d.Name.String() == syntax.ExpressionsPartition && !d.Maxvalue {
		c.addExpressions(values)
		return
	}
	c.Names = append(c.Names, d.Name.String())
	if d.Maxvalue {
		bound := make([]partitionBoundLiteral, max(1, len(c.Columns)))
		for i := range bound {
			bound[i].Max = true
		}
		c.Bounds = append(c.Bounds, bound)
		return
	}
	bound := make([]partitionBoundLiteral, len(values))
	for i, v := range values {
		l, ok := toPartitionBoundLiteral(v)
		if name, is := v.(*ast.ColName); is && name.Name.EqualString("MAXVALUE") {
			l.Max, ok = true, true
		}
		if !ok && c.Refused == "" {
			c.Refused = fmt.Sprintf("partition %s: the bound %s is no literal", d.Name, ast.String(v))
		}
		bound[i] = l
	}
	c.Bounds = append(c.Bounds, bound)
}

func toPartitionBoundLiteral(e ast.Expr) (partitionBoundLiteral, bool) {
	switch v := e.(type) {
	case *ast.ParenExpr:
		return toPartitionBoundLiteral(v.Expr)
	case *ast.UnaryExpr:
		l, ok := toPartitionBoundLiteral(v.Expr)
		l.Text = v.Operator + l.Text
		return l, ok && !l.Quoted && (v.Operator == ast.MinusStr || v.Operator == ast.PlusStr)
	case ast.BoolVal:
		if v {
			return partitionBoundLiteral{Text: "1"}, true
		}
		return partitionBoundLiteral{Text: "0"}, true
	case *ast.SQLVal:
		switch v.Type {
		case ast.StrVal:
			return partitionBoundLiteral{Text: string(v.Val), Quoted: true}, true
		case ast.HexVal:
			return partitionBoundLiteral{Text: string(v.Val), Quoted: true, Hex: true}, true
		case ast.IntVal, ast.FloatVal:
			return partitionBoundLiteral{Text: string(v.Val)}, true
		}
	}
	return partitionBoundLiteral{}, false
}
