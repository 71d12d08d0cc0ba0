package engine

import (
	"context"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/sqltypes"
	querypb "github.com/dolthub/vitess/go/vt/proto/query"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

const (
	quotedName  = "(`[^`]*`)+"
	quotedNames = quotedName + "(, ?" + quotedName + ")*"
)

// These patterns match the statements that dump and restore a whole table. No expression in them
// reads a column.
var (
	dumpPattern    = regexp.MustCompile(`^SELECT /\*!40001 SQL_NO_CACHE \*/ (\*|` + quotedNames + `) FROM ` + quotedName + `$`)
	restorePattern = regexp.MustCompile(`^(INSERT|REPLACE) +INTO ` + quotedName + ` (\(` + quotedNames + `\) )?VALUES\s`)
)

// withDumpTypes returns t. If the current statement dumps or restores t, the columns get types
// whose text preserves the stored values.
func withDumpTypes(ctx *sql.Context, t *table) *table {
	isRestore := isBulkLoad(ctx) && restorePattern.MatchString(ctx.Query())
	if !isRestore && !dumpPattern.MatchString(ctx.Query()) {
		return t
	}
	for _, c := range t.schema {
		switch declared := c.Type.(type) {
		case sql.DatetimeType:
			c.Type = dumpTime{declared, isRestore}
		case sql.NumberType:
			if !isRestore && declared.Type() == sqltypes.Float32 {
				c.Type = dumpFloat{declared}
			}
		}
	}
	return t
}

// dumpTime writes nine digits for a time that is more precise than its column, and reads them back.
// Line protocol stores such times, and primary keys may differ only in the hidden digits.
type dumpTime struct {
	sql.DatetimeType
	isRestore bool
}

const nanosecondLayout = "2006-01-02 15:04:05.000000000"

// Type implements sql.Type. Like Precision, it keeps the scan of a dump from truncating times.
func (t dumpTime) Type() querypb.Type {
	if t.isRestore {
		return t.DatetimeType.Type()
	}
	return sqltypes.Datetime
}

// Precision implements sql.DatetimeType.
func (t dumpTime) Precision() int {
	if t.isRestore {
		return t.DatetimeType.Precision()
	}
	return 9
}

// SQL implements sql.Type.
func (t dumpTime) SQL(ctx *sql.Context, dest []byte, v any) (sqltypes.Value, error) {
	if at, ok := v.(time.Time); ok && !at.Equal(t.truncate(at)) {
		return sqltypes.MakeTrusted(sqltypes.Datetime, at.AppendFormat(dest, nanosecondLayout)), nil
	}
	return t.DatetimeType.SQL(ctx, dest, v)
}

// Convert implements sql.Type.
func (t dumpTime) Convert(ctx context.Context, v any) (any, sql.ConvertInRange, error) {
	text, _ := v.(string)
	if at, err := time.Parse(nanosecondLayout, text); err == nil {
		_, inRange, err := t.DatetimeType.Convert(ctx, t.truncate(at))
		return at, inRange, err
	}
	return t.DatetimeType.Convert(ctx, v)
}

func (t dumpTime) truncate(at time.Time) time.Time {
	return at.Truncate(column.TimeResolution(t.DatetimeType))
}

// dumpFloat writes all digits of the largest FLOAT, whose shortest text is out of range.
type dumpFloat struct{ sql.NumberType }

// SQL implements sql.Type.
func (t dumpFloat) SQL(ctx *sql.Context, dest []byte, v any) (sqltypes.Value, error) {
	if f, ok := v.(float32); ok && math.Abs(float64(f)) == math.MaxFloat32 {
		return sqltypes.MakeTrusted(sqltypes.Float32, strconv.AppendFloat(dest, float64(f), 'g', -1, 64)), nil
	}
	return t.NumberType.SQL(ctx, dest, v)
}
