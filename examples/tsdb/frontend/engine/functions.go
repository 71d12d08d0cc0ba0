package engine

import (
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
)

var _ sql.FunctionProvider = (*databaseProvider)(nil)

// Function implements sql.FunctionProvider. The returned functions override go-mysql-server's
// built-ins.
func (p *databaseProvider) Function(_ *sql.Context, name string) (sql.Function, bool) {
	f, ok := functionOverrides[strings.ToLower(name)]
	return f, ok
}

// functionOverrides holds replacements for go-mysql-server built-ins that return a wrong type or
// value.
var functionOverrides = map[string]sql.Function{
	"curdate":      sql.Function0{Name: "curdate", Fn: currentDate},
	"current_date": sql.Function0{Name: "current_date", Fn: currentDate},
	"avg":          newAggregateFunction("avg", func(e sql.Expression) sql.Aggregation { return aggregation.NewAvg(e) }),
	"sum":          newAggregateFunction("sum", func(e sql.Expression) sql.Aggregation { return aggregation.NewSum(e) }),
	"std":          newAggregateFunction("std", newPopulationStdDev),
	"stddev":       newAggregateFunction("stddev", newPopulationStdDev),
	"stddev_pop":   newAggregateFunction("stddev_pop", newPopulationStdDev),
	"stddev_samp":  newAggregateFunction("stddev_samp", func(e sql.Expression) sql.Aggregation { return aggregation.NewStdDevSamp(e) }),
	"variance":     newAggregateFunction("variance", newPopulationVariance),
	"var_pop":      newAggregateFunction("var_pop", newPopulationVariance),
	"var_samp":     newAggregateFunction("var_samp", func(e sql.Expression) sql.Aggregation { return aggregation.NewVarSamp(e) }),
	"if":           (&argSelectorFunc{name: "if", firstResultArg: 1, minArgs: 3, maxArgs: 3, pick: evalIf}).toSQLFunction(),
	"ifnull":       (&argSelectorFunc{name: "ifnull", minArgs: 2, maxArgs: 2, pick: evalCoalesce}).toSQLFunction(),
	"coalesce":     (&argSelectorFunc{name: "coalesce", minArgs: 1, maxArgs: maxVariadicArgs, pick: evalCoalesce}).toSQLFunction(),
	"greatest":     (&argSelectorFunc{name: "greatest", minArgs: 2, maxArgs: maxVariadicArgs, pick: greatestOrLeastEvaluator(1), comparesArgs: true}).toSQLFunction(),
	"least":        (&argSelectorFunc{name: "least", minArgs: 2, maxArgs: maxVariadicArgs, pick: greatestOrLeastEvaluator(-1), comparesArgs: true}).toSQLFunction(),
}

func newPopulationStdDev(e sql.Expression) sql.Aggregation { return aggregation.NewStdDevPop(e) }

func newPopulationVariance(e sql.Expression) sql.Aggregation { return aggregation.NewVarPop(e) }

// currentDate implements CURDATE with the result type DATE. The built-in function returns a string.
func currentDate() sql.Expression {
	return expression.NewConvert(function.NewCurrDate(), expression.ConvertToDate)
}
