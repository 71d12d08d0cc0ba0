package engine

import (
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
)

var _ sql.FunctionProvider = (*provider)(nil)

// Function implements sql.FunctionProvider. The returned functions override go-mysql-server's
// built-ins.
func (p *provider) Function(_ *sql.Context, name string) (sql.Function, bool) {
	f, ok := functions[strings.ToLower(name)]
	return f, ok
}

// functions holds replacements for go-mysql-server built-ins that return a wrong type or value.
var functions = map[string]sql.Function{
	"curdate":      sql.Function0{Name: "curdate", Fn: currentDate},
	"current_date": sql.Function0{Name: "current_date", Fn: currentDate},
	"avg":          aggregating("avg", func(e sql.Expression) sql.Aggregation { return aggregation.NewAvg(e) }),
	"sum":          aggregating("sum", func(e sql.Expression) sql.Aggregation { return aggregation.NewSum(e) }),
	"std":          aggregating("std", stdDevPop),
	"stddev":       aggregating("stddev", stdDevPop),
	"stddev_pop":   aggregating("stddev_pop", stdDevPop),
	"stddev_samp":  aggregating("stddev_samp", func(e sql.Expression) sql.Aggregation { return aggregation.NewStdDevSamp(e) }),
	"variance":     aggregating("variance", varPop),
	"var_pop":      aggregating("var_pop", varPop),
	"var_samp":     aggregating("var_samp", func(e sql.Expression) sql.Aggregation { return aggregation.NewVarSamp(e) }),
	"if":           (&choiceRule{name: "if", first: 1, minArgs: 3, maxArgs: 3, pick: pickIf}).function(),
	"ifnull":       (&choiceRule{name: "ifnull", minArgs: 2, maxArgs: 2, pick: pickFirst}).function(),
	"coalesce":     (&choiceRule{name: "coalesce", minArgs: 1, maxArgs: anyNumber, pick: pickFirst}).function(),
	"greatest":     (&choiceRule{name: "greatest", minArgs: 2, maxArgs: anyNumber, pick: pickExtreme(1), compares: true}).function(),
	"least":        (&choiceRule{name: "least", minArgs: 2, maxArgs: anyNumber, pick: pickExtreme(-1), compares: true}).function(),
}

func stdDevPop(e sql.Expression) sql.Aggregation { return aggregation.NewStdDevPop(e) }

func varPop(e sql.Expression) sql.Aggregation { return aggregation.NewVarPop(e) }

// currentDate implements CURDATE with the result type DATE. The built-in function returns a string.
func currentDate() sql.Expression {
	return expression.NewConvert(function.NewCurrDate(), expression.ConvertToDate)
}
