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

// engineShape returns the shape in which the engine's function gets the argument.
func (a *argument) engineShape() shape {
	switch a.param {
	case 's':
		return textShape
	case '_', 'v':
		return a.shape
	}
	return a.target
}

// instantiate makes the engine's function of the same name, which reads its arguments from a row.
func (c *Call) instantiate() bool {
	fields := make([]sql.Expression, len(c.args))
	for i := range c.args {
		fields[i] = expression.NewGetField(i, c.args[i].engineShape().sqlType(), "", true)
	}
	var err error
	c.builtin, err = builtins[c.name].NewInstance(fields)
	c.fail(err)
	return err == nil
}

// builtin calls the engine's function of the same name, with converted arguments.
func builtin(c *Call) Value {
	row := make(sql.Row, len(c.args))
	for i, a := range c.args {
		switch s := a.engineShape(); a.param {
		case 's':
			row[i] = c.text(i)
		case 'b':
			row[i] = []byte(c.encoded(i))
		default:
			row[i] = toEngine(c.as(i, s), s)
		}
	}
	if c.checkAllocations(); c.err != nil || c.builtin == nil && !c.instantiate() {
		return nil
	}
	return c.check(c.builtin.Eval(c.ctx, row))
}

// uncompared defines each function of the engine that the table of functions lacks.
var uncompared = definition{"?_*", engineResult, func(c *Call) Value {
	if c.generation == 1 {
		warnOnce(c.ctx, mysql.ERNotSupportedYet, "the function "+strings.ToUpper(c.name)+" is not tested against MySQL, and its result may differ")
	}
	if strings.HasPrefix(c.name, "st_") {
		return spatial(c)
	}
	return builtin(c)
}}

func engineResult(c *Call) shape {
	if !c.instantiate() {
		return shape{}
	}
	return shapeOfType(c.builtin.Type())
}

// warnOnce adds a warning, unless the statement has it already.
func warnOnce(ctx *sql.Context, code int, message string) {
	if ctx != nil && !slices.ContainsFunc(ctx.Warnings(), func(w *sql.Warning) bool { return w.Message == message }) {
		ctx.Warn(code, "%s", message)
	}
}

// These functions depend on the session or on chance. The engine evaluates them.
var (
	sessionFunctions = strings.Fields(
		"charset coercibility collation connection_id current_user database found_rows icu_version last_insert_id row_count schema user version")
	volatileFunctions = strings.Fields(
		"get_lock is_free_lock is_used_lock rand random_bytes release_all_locks release_lock sleep sysdate uuid")
)

// IsLeftToEngine reports whether the engine evaluates the named function by itself.
func IsLeftToEngine(name string) bool {
	return slices.Contains(sessionFunctions, name) || IsVolatile(name)
}

// IsVolatile reports whether each call of the named function may have another result.
func IsVolatile(name string) bool { return slices.Contains(volatileFunctions, name) }

// Names returns the functions of the engine and of this package.
func Names() []string {
	names := slices.Concat(slices.Collect(maps.Keys(builtins)), slices.Collect(maps.Keys(functions)),
		slices.Collect(maps.Keys(aggregates)), sessionFunctions, volatileFunctions)
	slices.Sort(names)
	isName := regexp.MustCompile(`^\w+$`).MatchString
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !isName(name) })
}

// lookUp returns the definition of a function or an operator.
func lookUp(name string) (definition, error) {
	switch d, ok := functions[name]; {
	case ok:
		return d, nil
	case name == "date_trunc" || name == "time_bucket":
		return d, Refuse("the function "+strings.ToUpper(name), "use DATE_FORMAT, or UNIX_TIMESTAMP(ts) DIV seconds * seconds")
	case builtins[name] == nil:
		return d, mysql.NewSQLError(erUnknownFunction, "42000", "function: '%s' not found", name)
	}
	return uncompared, nil
}
