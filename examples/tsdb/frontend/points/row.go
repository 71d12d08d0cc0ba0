package points

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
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
	// indexByName caches indexOf.
	indexByName map[string]int
	refused     []Refusal
	// unfit has the points that are valid, but for columns that the table lacks.
	unfit []Point
}

// convert converts points to rows of t.
func convert(ctx context.Context, t *cluster.Table, points []Point) *rowBuilder {
	at, err := findTimeColumn(t)
	r := &rowBuilder{table: t, timeColumnIndex: at, rowByKey: map[string]int{}, indexByName: map[string]int{}}
	if err != nil {
		r.refuse(err, points...)
		return r
	}
	for i, c := range t.Schema.GetColumns() {
		r.types = append(r.types, column.ToSQL(c))
		if slices.Contains(t.Schema.GetPrimaryKey(), c.GetName()) {
			r.keyColumns = append(r.keyColumns, i)
		}
	}
	for _, p := range points {
		if err := r.add(ctx, p); err != nil {
			r.refuse(err, p)
		}
	}
	return r
}

func (r *rowBuilder) refuse(err error, points ...Point) {
	for _, p := range points {
		r.refused = append(r.refused, Refusal{p.Number, err})
	}
}

// indexOf returns the index of the named column, or -1.
func (r *rowBuilder) indexOf(name string) int {
	i, known := r.indexByName[name]
	if !known {
		_, i = r.table.Column(name)
		r.indexByName[name] = i
	}
	return i
}

func (r *rowBuilder) add(ctx context.Context, p Point) error {
	row := make([]any, len(r.types))
	isSet := make([]bool, len(r.types))
	fits := true
	for _, v := range p.Values {
		i := r.indexOf(v.Name)
		switch {
		case i < 0:
			fits = false
			continue
		case i == r.timeColumnIndex:
			return fmt.Errorf("%q is the column for the time of points", v.Name)
		}
		stored, err := convertValue(ctx, v, r.table.Schema.GetColumns()[i], r.types[i])
		if err != nil {
			return fmt.Errorf("%q: %w", v.Name, err)
		}
		row[i], isSet[i] = stored, true
	}
	ts, err := encodeTimestamp(ctx, p.Time, r.types[r.timeColumnIndex])
	if err != nil {
		return err
	}
	row[r.timeColumnIndex], isSet[r.timeColumnIndex] = ts, true
	for i, c := range r.table.Schema.GetColumns() {
		if err := r.fillMissingColumn(row, isSet, i, c); err != nil {
			return err
		}
	}
	if fits {
		r.mergeRow(row, isSet)
	} else {
		r.unfit = append(r.unfit, p)
	}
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
func convertValue(ctx context.Context, v Value, c *metasrvpb.Column, t sql.Type) (any, error) {
	mismatch := func() error {
		return fmt.Errorf("a %s can't be stored in a column of type %s", v.kind(), t)
	}
	if v.IsNull {
		if !c.GetNullable() {
			return nil, errors.New("the column can't be NULL")
		}
		return nil, nil
	}
	var number any
	switch value := v.Value.(type) {
	case string:
		return convertText(ctx, value, c, t, mismatch)
	case bool:
		if c.GetType() != metasrvpb.DataType_DATA_TYPE_BOOL {
			return nil, mismatch()
		}
		return value, nil
	case float64:
		return convertFloat(value, c, t, mismatch)
	case int64, uint64:
		number = value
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
