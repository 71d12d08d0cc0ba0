//go:build enginetest

package frontend_test

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/enginetest/queries"
	"github.com/dolthub/go-mysql-server/enginetest/scriptgen/setup"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// engineScripts returns the tests of go-mysql-server. Each script starts in an empty database.
func engineScripts() [][]string {
	general := withSetup(append(setup.PlanSetup, setup.BlobData, setup.Null_rangesData), queries.QueryTests, queries.KeylessQueries, queries.BrokenQueries,
		queries.DateParseQueries, queries.JoinQueryTests, queries.JSONTableQueryTests, queries.NullRangeTests, queries.BlobQueries, queries.SpatialQueryTests)
	for _, q := range queries.PlanTests {
		general = append(general, q.Query)
	}
	for _, q := range queries.ErrorQueries {
		general = append(general, q.Query)
	}
	for _, q := range queries.RegexTests {
		general = append(general, q.Query)
	}
	scripts := [][]string{general, withSetup(setup.ComplexIndexSetup, queries.ComplexIndexQueries)}
	add := func(data [][]setup.SetupScript, lists ...[]queries.ScriptTest) {
		for _, test := range slices.Concat(lists...) {
			script := slices.Concat(withSetup(data), test.SetUpScript, []string{test.Query})
			for _, a := range test.Assertions {
				script = append(script, a.Query)
			}
			scripts = append(scripts, script)
		}
	}
	add(setup.Mytable, queries.ColumnAliasQueries)
	add(nil, queries.ScriptTests, queries.BrokenScriptTests, queries.JoinScriptTests, queries.LateralJoinScriptTests, queries.JsonScripts,
		queries.JSONTableScriptTests, queries.BrokenJSONTableScriptTests, queries.SQLLogicJoinTests, queries.SQLLogicSubqueryTests,
		queries.OrderByGroupByScriptTests, queries.DerivedTableOuterScopeVisibilityQueries, queries.NumericErrorQueries,
		queries.InsertScripts, queries.VariableQueries, queries.AnsiQuotesTests)
	return scripts
}

func withSetup(data [][]setup.SetupScript, lists ...[]queries.QueryTest) []string {
	script := slices.Concat(slices.Concat(data...)...)
	for _, q := range slices.Concat(lists...) {
		script = append(script, q.Query)
	}
	return script
}

// serverPattern matches the statements that depend on the server, on the clock or on chance.
var serverPattern = regexp.MustCompile(`(?i)@@|; |\b(information_schema|mysql\.|global|persist|outfile|dumpfile|current_\w+|utc_\w+)|` +
	`\b(now|curdate|curtime|sysdate|uuid|rand|sleep|user|\w*version|connection_id|database|schema|last_insert_id|row_count|found_rows|\w+_lock)\(`)

// deviationPattern matches the queries for which MySQL's answer is no reference. MySQL prints PI()
// with six digits, stops at the T of a time, compresses with another library, and needs a component
// to rate passwords.
var deviationPattern = regexp.MustCompile(`(?i)[-+*/] pi\(|second\('[\d-]+T|length\(compress|validate_password`)

// adapt returns a statement in a form that tsdb has, or "". In a reversed table, MySQL reads the
// last row first.
func adapt(statement, database string, reversed bool) string {
	statement = strings.Trim(strings.ReplaceAll(statement, "mydb", database), "; \t\n")
	parsed, err := ast.Parse(statement)
	if ddl, ok := parsed.(*ast.DDL); ok && ddl.Action == ast.CreateStr && ddl.TableSpec != nil && ddl.Table.DbQualifier.IsEmpty() {
		return adaptTable(ddl, reversed)
	}
	if err != nil || serverPattern.MatchString(statement) || deviationPattern.MatchString(statement) {
		return ""
	}
	switch s := parsed.(type) {
	case ast.SelectStatement, *ast.Set:
		return statement
	case *ast.Insert:
		if s.Ignore == "" && s.OnDup == nil {
			return statement
		}
	}
	return ""
}

// substituteTypes has a column type for each that tsdb lacks, or in which it holds fewer values.
var substituteTypes = map[string]string{
	"decimal": "double", "numeric": "double", "bit": "bigint unsigned", "year": "int", "bool": "tinyint", "boolean": "tinyint", "binary": "varbinary(255)",
	"json": "text", "enum": "varchar(99)", "set": "varchar(99)", "time": "varchar(99)", "char": "varchar(255)",
}

// adaptTable keeps only the columns and the primary key.
func adaptTable(ddl *ast.DDL, reversed bool) string {
	var parts, key []string
	for _, index := range ddl.TableSpec.Indexes {
		for _, c := range index.Columns {
			if index.Info.Primary {
				key = append(key, c.Column.String())
			}
		}
	}
	for _, c := range ddl.TableSpec.Columns {
		plain := &ast.ColumnType{Type: c.Type.Type, Unsigned: c.Type.Unsigned, Length: c.Type.Length, Scale: c.Type.Scale}
		parts = append(parts, fmt.Sprintf("%#q %s", c.Name, cmp.Or(substituteTypes[strings.ToLower(plain.Type)], ast.String(plain))))
		if !bool(c.Type.Autoincrement) && strings.Contains(ast.String(&c.Type), "primary key") {
			key = append(key, c.Name.String())
		}
	}
	if reversed {
		parts = append(parts, "_row INT AUTO_INCREMENT INVISIBLE, PRIMARY KEY (_row DESC)")
	} else if key != nil {
		parts = append(parts, "PRIMARY KEY (`"+strings.Join(key, "`, `")+"`)")
	}
	return fmt.Sprintf("CREATE TABLE %#q (%s)", ddl.Table.Name.String(), strings.Join(parts, ", "))
}
