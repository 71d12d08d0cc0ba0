package engine

import (
	"testing"

	"github.com/dolthub/vitess/go/sqltypes"
)

// Go's driver parses floats, so no query shows their text.
func TestTextOfFloats(t *testing.T) {
	for f, want := range map[float64]string{5e9: "5000000000", 1e-5: "0.00001", -1.5e20: "-1.5e20", 0.5: "0.5"} {
		r := withMySQLFloats(&sqltypes.Result{Rows: [][]sqltypes.Value{{sqltypes.NewFloat64(f)}}})
		if got := r.Rows[0][0].ToString(); got != want {
			t.Errorf("%v is sent as %s, want %s", f, got, want)
		}
	}
}
