package points

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/sqltypes"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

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
		textType, ok := t.(sql.StringType)
		switch {
		case !ok:
			return nil, mismatch()
		case c.GetType() == metasrvpb.DataType_DATA_TYPE_BYTES:
			return []byte(value), checkLength(value, textType)
		case !utf8.ValidString(value):
			return nil, errors.New("the text is not UTF-8")
		}
		return v.Value, checkLength(value, textType)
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

// checkLength checks that text fits t. Unlike t.Convert, it doesn't copy the text.
func checkLength(text string, t sql.StringType) error {
	if int64(len(text)) > t.MaxByteLength() || t.Type() == sqltypes.VarChar && int64(utf8.RuneCountInString(text)) > t.MaxCharacterLength() {
		return fmt.Errorf("the text that begins with %.40q has %d bytes, and is too long for a column of type %s", text, len(text), t)
	}
	return nil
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
