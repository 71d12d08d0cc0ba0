package expr

import (
	"cmp"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

const (
	erMissingJSONTableValue = 3665
	erWrongJSONTableValue   = 3666
)

// JSONTableRows returns the rows of JSON_TABLE. The engine has other rules for paths and for
// conversions than MySQL.
func JSONTableRows(ctx *sql.Context, t *plan.JSONTable, outer sql.Row) ([]sql.Row, error) {
	document, err := t.DataExpr.Eval(ctx, outer)
	if document == nil || err != nil {
		return nil, err
	}
	return nestedRows(ctx, t, document, plan.JSONTableCol{Path: t.RootPath, NestedCols: t.Cols})
}

// nestedRows returns the rows of one COLUMNS clause. Each row has at most one of its NESTED paths.
func nestedRows(ctx *sql.Context, t *plan.JSONTable, document Value, clause plan.JSONTableCol) (rows []sql.Row, err error) {
	matches, err := matchesOf(ctx, document, clause.Path)
	if err != nil {
		return nil, err
	}
	for i, match := range matches {
		var row sql.Row
		starts, before := make([]int, len(clause.NestedCols)), len(rows)
		for j, c := range clause.NestedCols {
			if starts[j] = len(row); c.Opts == nil {
				row = append(row, make(sql.Row, len(t.FlattenSchema(c.NestedCols)))...)
				continue
			}
			v, err := cellOf(ctx, asDocument(match), c, i+1)
			if err != nil {
				return nil, err
			}
			row = append(row, v)
		}
		for j, c := range clause.NestedCols {
			var parts []sql.Row
			if c.Opts == nil {
				if parts, err = nestedRows(ctx, t, asDocument(match), c); err != nil {
					return nil, err
				}
			}
			for _, part := range parts {
				if err := budget.Use(ctx, budget.RowSize(row)); err != nil {
					return nil, err
				}
				rows = append(rows, slices.Concat(row[:starts[j]], part, row[starts[j]+len(part):]))
			}
		}
		if len(rows) == before {
			rows = append(rows, row)
		}
		if err := budget.Use(ctx, budget.RowSize(row)); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

func matchesOf(ctx *sql.Context, document Value, path string) (matches types.JsonArray, err error) {
	e, err := newCall("json_table", definition{"ju", aJSON, func(c *Call) Value {
		for _, n := range c.find(c.document(0), c.path(1)) {
			matches = append(matches, n.value)
		}
		return nil
	}}, expression.NewLiteral(document, types.JSON), expression.NewLiteral(path, types.LongText))
	if err == nil {
		_, err = e.Eval(ctx, nil)
	}
	return matches, err
}

func cellOf(ctx *sql.Context, document Value, c plan.JSONTableCol, ordinal int) (Value, error) {
	t := c.Opts.Type
	if c.Opts.ForOrd {
		return stored(ctx, expression.NewLiteral(int64(ordinal), types.Int64), t)
	}
	matches, err := matchesOf(ctx, document, c.Path)
	switch {
	case err != nil:
		return nil, err
	case c.Opts.Exists:
		return stored(ctx, expression.NewLiteral(truth(len(matches) > 0), types.Int64), t)
	case len(matches) == 0 && c.Opts.ErrorOnEmpty:
		return nil, mysql.NewSQLError(erMissingJSONTableValue, "22035", "Missing value for JSON_TABLE column '%s'", c.Opts.Name)
	case len(matches) == 0:
		return defaultCell(ctx, c.Opts.DefEmptyVal, t)
	case len(matches) > 1:
		matches = types.JsonArray{matches}
	}
	v, err := asCell(ctx, matches[0], t)
	if err != nil && !c.Opts.ErrorOnError {
		return defaultCell(ctx, c.Opts.DefErrorVal, t)
	}
	return v, err
}

// defaultCell evaluates a DEFAULT. MySQL takes only JSON there, and MariaDB any constant.
func defaultCell(ctx *sql.Context, e sql.Expression, t sql.Type) (Value, error) {
	if parsed, err := Cast(e, "json", -1, 0); err == nil {
		if document, err := parsed.Eval(ctx, nil); err == nil && document != nil {
			return asCell(ctx, document.(exactJSON).Val, t)
		}
	}
	return stored(ctx, e, t)
}

// asCell converts a member of a document to the type of its column.
func asCell(ctx *sql.Context, member Value, t sql.Type) (Value, error) {
	if types.IsJSON(t) && member != nil {
		return toEngine(asDocument(member), jsonShape), nil
	}
	switch v := member.(type) {
	case nil:
		return nil, nil
	case types.JsonArray, types.JsonObject:
		return nil, mysql.NewSQLError(erWrongJSONTableValue, "2203F", "Can't store an array or an object in a scalar column of JSON_TABLE")
	case string:
		if types.IsInteger(t) && strings.ContainsAny(v, ".eE") {
			return nil, incorrectValue(kindInt, v)
		}
		if types.IsFloat(t) {
			v = cmp.Or(v, "0")
		}
		return stored(ctx, expression.NewLiteral(v, types.LongText), t)
	}
	return stored(ctx, expression.NewLiteral(asDocument(member), types.JSON), t)
}

// stored returns the value that a column of the type t would hold for the constant e.
func stored(ctx *sql.Context, e sql.Expression, t sql.Type) (Value, error) {
	e, err := ForStorage(e, t)
	if err != nil {
		return nil, err
	}
	v, err := e.Eval(ctx, nil)
	if err != nil {
		return nil, err
	}
	v, inRange, err := t.Convert(ctx, v)
	if err == nil && !inRange {
		err = sql.ErrValueOutOfRange.New(e, t)
	}
	return v, err
}
