package influx

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"
	"github.com/influxdata/line-protocol/v2/lineprotocol"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// rowBuilder converts points to rows of one table. It merges points with the same primary key into
// one row. If both points have a value for a column, the later value is kept.
type rowBuilder struct {
	table           *cluster.Table
	types           []sql.Type
	timeColumnIndex int
	keyColumns      []int
	rows            [][]any
	rowByKey        map[string]int
}

func newRowBuilder(t *cluster.Table) (*rowBuilder, error) {
	at, err := findTimeColumn(t)
	if err != nil {
		return nil, err
	}
	r := &rowBuilder{table: t, timeColumnIndex: at, rowByKey: map[string]int{}}
	for i, c := range t.Schema.GetColumns() {
		r.types = append(r.types, column.ToSQL(c))
		if slices.Contains(t.Schema.GetPrimaryKey(), c.GetName()) {
			r.keyColumns = append(r.keyColumns, i)
		}
	}
	return r, nil
}

func (r *rowBuilder) add(ctx context.Context, p point) error {
	row := make([]any, len(r.types))
	isSet := make([]bool, len(r.types))
	for _, v := range p.values {
		c, i := r.table.Column(v.key)
		switch {
		case i < 0:
			return lineErrorf(p.line, "table %s has no column %q, and columns can't be added", r.table.Name.Table, v.key)
		case i == r.timeColumnIndex:
			return lineErrorf(p.line, "%q is the column for the time of points", v.key)
		}
		stored, err := convertValue(ctx, v, c, r.types[i])
		if err != nil {
			return lineErrorf(p.line, "%q: %w", v.key, err)
		}
		row[i], isSet[i] = stored, true
	}
	ts, err := encodeTimestamp(ctx, p.time, r.types[r.timeColumnIndex])
	if err != nil {
		return lineErrorf(p.line, "%w", err)
	}
	row[r.timeColumnIndex], isSet[r.timeColumnIndex] = ts, true
	for i, c := range r.table.Schema.GetColumns() {
		if err := r.fillMissingColumn(row, isSet, i, c); err != nil {
			return &lineError{p.line, err}
		}
	}
	r.mergeRow(row, isSet)
	return nil
}

// fillMissingColumn handles column i if the point omits it. A missing primary key tag becomes the
// empty string, as in InfluxDB. Any other missing value that can't be NULL is an error.
func (r *rowBuilder) fillMissingColumn(row []any, isSet []bool, i int, c *metasrvpb.Column) error {
	isKey := slices.Contains(r.keyColumns, i)
	switch {
	case isSet[i] || c.GetNullable() && !isKey:
	case isKey && c.GetType() == metasrvpb.DataType_DATA_TYPE_STRING:
		row[i] = ""
	default:
		return fmt.Errorf("%q is missing, and can't be NULL", c.GetName())
	}
	return nil
}

func (r *rowBuilder) mergeRow(row []any, isSet []bool) {
	if len(r.keyColumns) > 0 {
		var b strings.Builder
		for _, i := range r.keyColumns {
			s := fmt.Sprint(row[i])
			fmt.Fprintf(&b, "%d:%s", len(s), s)
		}
		if at, ok := r.rowByKey[b.String()]; ok {
			for i := range row {
				if isSet[i] {
					r.rows[at][i] = row[i]
				}
			}
			return
		}
		r.rowByKey[b.String()] = len(r.rows)
	}
	r.rows = append(r.rows, row)
}

func encodeTimestamp(ctx context.Context, at time.Time, t sql.Type) (any, error) {
	if _, _, err := t.Convert(ctx, at); err != nil {
		return nil, err // the time is outside the range of TIMESTAMP
	}
	return column.Encode(ctx, metasrvpb.DataType_DATA_TYPE_TIMESTAMP, at)
}

// convertValue converts a tag or field value to the storage type of column c. It returns an error
// if the conversion would be lossy.
func convertValue(ctx context.Context, v tagOrField, c *metasrvpb.Column, t sql.Type) (any, error) {
	mismatch := func() error {
		kind := "string"
		if !v.isTag {
			kind = v.field.Kind().String()
		}
		return fmt.Errorf("a %s can't be stored in a column of type %s", kind, t)
	}
	if v.isTag || v.field.Kind() == lineprotocol.String {
		return convertText(ctx, v.text, c, t, mismatch)
	}
	var number any
	switch v.field.Kind() {
	case lineprotocol.Bool:
		if c.GetType() != metasrvpb.DataType_DATA_TYPE_BOOL {
			return nil, mismatch()
		}
		return v.field.BoolV(), nil
	case lineprotocol.Float:
		return convertFloat(v.field.FloatV(), c, t, mismatch)
	case lineprotocol.Int:
		number = v.field.IntV()
	case lineprotocol.Uint:
		number = v.field.UintV()
	default:
		return nil, mismatch()
	}
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_INT64, metasrvpb.DataType_DATA_TYPE_UINT64:
		converted, inRange, err := t.Convert(ctx, number)
		if err != nil {
			return nil, err
		}
		if inRange == sql.OutOfRange {
			return nil, fmt.Errorf("%v is out of the range of type %s", number, t)
		}
		return column.Encode(ctx, c.GetType(), converted)
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return convertIntToFloat(number, c, t, mismatch)
	}
	return nil, mismatch()
}

func convertText(
	ctx context.Context, text string, c *metasrvpb.Column, t sql.Type, mismatch func() error,
) (any, error) {
	if c.GetType() != metasrvpb.DataType_DATA_TYPE_STRING && c.GetType() != metasrvpb.DataType_DATA_TYPE_BYTES {
		return nil, mismatch()
	}
	converted, _, err := t.Convert(ctx, text)
	if types.ErrLengthBeyondLimit.Is(err) {
		return nil, fmt.Errorf("the text that begins with %.40q has %d bytes, and is too long for a column of type %s", text, len(text), t)
	}
	if err != nil {
		return nil, err
	}
	return column.Encode(ctx, c.GetType(), converted)
}

func convertFloat(f float64, c *metasrvpb.Column, t sql.Type, mismatch func() error) (any, error) {
	switch {
	case c.GetType() != metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return nil, mismatch()
	case math.IsNaN(f) || math.IsInf(f, 0):
		return nil, fmt.Errorf("%v can't be stored", f)
	case t.Type() == sqltypes.Float32 && float64(float32(f)) != f:
		return nil, fmt.Errorf("%v would lose digits in a column of type %s: use DOUBLE", f, t)
	}
	return f, nil
}

// maxExactFloatInt is the limit up to which a float64 can represent every integer.
const maxExactFloatInt = 1 << 53

func convertIntToFloat(number any, c *metasrvpb.Column, t sql.Type, mismatch func() error) (any, error) {
	var f float64
	switch n := number.(type) {
	case int64:
		if n > maxExactFloatInt || n < -maxExactFloatInt {
			return nil, fmt.Errorf("%d would lose digits in a column of type %s", n, t)
		}
		f = float64(n)
	case uint64:
		if n > maxExactFloatInt {
			return nil, fmt.Errorf("%d would lose digits in a column of type %s", n, t)
		}
		f = float64(n)
	}
	return convertFloat(f, c, t, mismatch)
}
