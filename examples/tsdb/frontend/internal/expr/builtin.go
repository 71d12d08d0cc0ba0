package expr

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/vitess/go/mysql"
)

var builtins = function.NewRegistry()

// builtin calls the engine's function of the same name, with converted arguments.
func builtin(c *Call) Value {
	row, fields := make(sql.Row, len(c.args)), make([]sql.Expression, len(c.args))
	for i, a := range c.args {
		s := a.target
		switch a.param {
		case 's':
			s, row[i] = textShape, c.text(i)
		case 'j':
			s, row[i] = jsonShape, c.document(i)
		default:
			row[i] = toEngine(c.as(i, s), s)
		}
		if c.builtin == nil {
			fields[i] = expression.NewGetField(i, s.sqlType(), "", false)
		}
	}
	if c.builtin == nil {
		var err error
		if c.builtin, err = builtins[c.name].NewInstance(fields); err != nil {
			return c.fail(err)
		}
	}
	return c.check(c.builtin.Eval(c.ctx, row))
}

// These functions depend on the session or on chance. The engine evaluates them.
var (
	sessionFunctions = strings.Fields(
		"charset collation connection_id current_user database found_rows last_insert_id row_count schema user version")
	volatileFunctions = strings.Fields(
		"get_lock is_free_lock is_used_lock rand random_bytes release_all_locks release_lock sleep sysdate uuid")
)

// IsLeftToEngine reports whether the engine evaluates the named function by itself.
func IsLeftToEngine(name string) bool {
	return slices.Contains(sessionFunctions, name) || IsVolatile(name)
}

// IsVolatile reports whether each call of the named function may have another result.
func IsVolatile(name string) bool { return slices.Contains(volatileFunctions, name) }

// Names returns the functions of the engine and of this package, including the refused ones.
func Names() []string {
	names := slices.Concat(slices.Collect(maps.Keys(builtins)), slices.Collect(maps.Keys(functions)),
		slices.Collect(maps.Keys(aggregates)), sessionFunctions, volatileFunctions)
	slices.Sort(names)
	isName := regexp.MustCompile(`^\w+$`).MatchString
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !isName(name) })
}

func unknownFunction(name string) error {
	instead := "select its arguments, and compute it in the client"
	switch {
	case slices.Contains([]string{"addtime", "subtime", "makedate", "period_add"}, name):
		instead = "add an INTERVAL"
	case name == "date_trunc" || name == "time_bucket":
		instead = "use DATE_FORMAT, or UNIX_TIMESTAMP(ts) DIV seconds * seconds"
	case builtins[name] == nil:
		return mysql.NewSQLError(erUnknownFunction, "42000", "function: '%s' not found", name)
	case name == "first" || name == "last":
		instead = "use FIRST_VALUE(…) OVER (ORDER BY …), or ORDER BY with LIMIT 1"
	case name == "datetime":
		instead = "use TIMESTAMP"
	case strings.HasPrefix(name, "json_"):
		instead = "use JSON_EXTRACT, JSON_OBJECT and JSON_ARRAY"
	}
	return Refuse("the function "+strings.ToUpper(name), instead)
}
