package engine

import (
	"bytes"
	"strconv"

	"github.com/dolthub/vitess/go/mysql"
	"github.com/dolthub/vitess/go/sqltypes"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// withMySQLFloats formats the floats of r as MySQL does. The engine writes a million as 1e+06.
func withMySQLFloats(r *sqltypes.Result) *sqltypes.Result {
	if r == nil {
		return nil
	}
	for _, row := range r.Rows {
		for i, v := range row {
			if v.IsFloat() && bytes.IndexByte(v.Raw(), 'e') >= 0 {
				f, _ := strconv.ParseFloat(v.ToString(), 64) // the engine has formatted it
				row[i] = sqltypes.MakeTrusted(v.Type(), []byte(expr.FormatFloat(f)))
			}
		}
	}
	return r
}

func formatting(send mysql.ResultSpoolFn) mysql.ResultSpoolFn {
	return func(r *sqltypes.Result, more bool) error { return send(withMySQLFloats(r), more) }
}
