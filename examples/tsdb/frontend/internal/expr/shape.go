package expr

import (
	"cmp"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/sqltypes"
	"github.com/shopspring/decimal"
)

// Value is an SQL value: nil for NULL, or the Go type of its kind.
type Value = any

// kind is a class of SQL types that behave alike in expressions.
type kind uint8

const (
	kindNull     kind = iota
	kindInt           // int64
	kindUint          // uint64
	kindDecimal       // decimal.Decimal
	kindFloat         // float64
	kindText          // string
	kindBytes         // string
	kindDate          // time.Time
	kindDatetime      // time.Time
	kindTime          // types.Timespan
	kindJSON          // types.JSONDocument
)

func (k kind) String() string {
	return [...]string{"NULL", "BIGINT", "BIGINT UNSIGNED", "DECIMAL", "DOUBLE", "CHAR", "BINARY", "DATE", "DATETIME", "TIME", "JSON"}[k]
}

func (k kind) isInteger() bool  { return k == kindInt || k == kindUint }
func (k kind) isNumber() bool   { return k >= kindInt && k <= kindFloat }
func (k kind) isString() bool   { return k == kindText || k == kindBytes }
func (k kind) hasDate() bool    { return k == kindDate || k == kindDatetime }
func (k kind) isTemporal() bool { return k.hasDate() || k == kindTime }

const (
	maxPrecision = 65
	maxScale     = 30
	maxTimeScale = 6
)

// shape is the type of an expression.
type shape struct {
	kind
	// scale is the number of fractional digits that a decimal or a time shows. A quotient keeps
	// more digits until it is shown.
	scale int32
	// isSingle marks FLOAT. isHex marks a literal such as 0x10, which is also a number.
	isSingle, isHex bool
	// isSmall marks an integer that FLOAT holds exactly.
	isSmall bool
	// isCondition marks an integer that becomes true or false in JSON.
	isCondition bool
	// enum is set for text that counts as its position in arithmetic.
	enum *sql.EnumType
	// isGeometry marks bytes that the engine holds as a spatial value.
	isGeometry bool
	// Of two texts, the one with the greater strength decides the collation.
	collation sql.CollationID
	strength  uint8
}

const (
	columnStrength = 1 + iota
	collateStrength
)

var (
	intShape      = shape{kind: kindInt}
	uintShape     = shape{kind: kindUint}
	decimalShape  = shape{kind: kindDecimal}
	floatShape    = shape{kind: kindFloat}
	textShape     = shape{kind: kindText}
	bytesShape    = shape{kind: kindBytes}
	dateShape     = shape{kind: kindDate}
	datetimeShape = shape{kind: kindDatetime, scale: maxTimeScale}
	timeShape     = shape{kind: kindTime, scale: maxTimeScale}
	jsonShape     = shape{kind: kindJSON}
)

func shapeOf(e sql.Expression) shape {
	if isCondition(e) {
		return shape{kind: kindInt, isCondition: true}
	}
	switch e := e.(type) {
	case *Call:
		return e.result
	case *plan.Subquery:
		return resultShapes(e.Query)[0]
	case *expression.BindVar:
		return shape{} // a prepared statement is built again with its values
	case *expression.CollatedExpression:
		s := shapeOfType(e.Type())
		s.strength = collateStrength
		return s
	case *expression.Literal:
		s := shapeOfType(e.Type())
		s.strength, s.isHex = 0, s.kind == kindBytes
		switch e.Value().(type) {
		case decimal.Decimal:
			if e.Type() == types.InternalDecimalType { // an integer beyond 64 bits
				s.scale = 0
			}
		case uint8, uint16, uint32: // the engine gives a literal the smallest type that holds it
			s.kind = kindInt
		case nil:
			return shape{}
		}
		return s
	}
	return shapeOfType(e.Type())
}

func shapeOfType(t sql.Type) shape {
	switch t := t.(type) {
	case sql.DecimalType:
		return shape{kind: kindDecimal, scale: int32(t.Scale())}
	case sql.DatetimeType:
		if t.Type() == sqltypes.Date {
			return dateShape
		}
		return shape{kind: kindDatetime, scale: int32(t.Precision())}
	}
	switch q := t.Type(); {
	case q == sqltypes.Null || types.IsDeferredType(t):
		return shape{}
	case sqltypes.IsSigned(q):
		return shape{kind: kindInt, isSmall: q == sqltypes.Int8 || q == sqltypes.Int16}
	case sqltypes.IsUnsigned(q):
		return uintShape
	case sqltypes.IsFloat(q):
		return shape{kind: kindFloat, isSingle: q == sqltypes.Float32}
	case q == sqltypes.Time:
		return shape{kind: kindTime}
	case q == sqltypes.TypeJSON:
		return jsonShape
	case q == sqltypes.Geometry:
		return shape{kind: kindBytes, isGeometry: true}
	case sqltypes.IsBinary(q):
		return bytesShape
	}
	s := shape{kind: kindText, strength: columnStrength}
	if enum, ok := t.(sql.EnumType); ok {
		s.enum = new(enum)
	}
	if t, ok := t.(sql.TypeWithCollation); ok {
		s.collation = t.Collation()
	}
	return s
}

func (s shape) sqlType() sql.Type {
	switch {
	case s.kind == kindDecimal:
		return types.MustCreateColumnDecimalType(maxPrecision, uint8(s.scale))
	case s.kind == kindDatetime:
		return types.MustCreateDatetimeType(sqltypes.Datetime, int(s.scale))
	case s.kind == kindText:
		return types.CreateLongText(cmp.Or(s.collation, sql.Collation_Default))
	case s.isGeometry:
		return types.GeometryType{}
	case s.isSingle:
		return types.Float32
	}
	return [...]sql.Type{
		kindNull: types.Null, kindInt: types.Int64, kindUint: types.Uint64, kindFloat: types.Float64,
		kindBytes: types.LongBlob, kindDate: types.Date, kindTime: types.Time, kindJSON: types.JSON,
	}[s.kind]
}

// numeric returns the shape that s has in arithmetic.
func (s shape) numeric() shape {
	switch {
	case s.isHex:
		return uintShape
	case s.isInteger():
		return shape{kind: s.kind}
	case s.kind == kindDecimal || s.scale > 0:
		return shape{kind: kindDecimal, scale: s.scale}
	case s.isTemporal():
		return intShape
	}
	return floatShape
}

// stringOf returns the shape of a string that is made from a and b.
func stringOf(a, b shape) shape {
	if a.kind == kindBytes || b.kind == kindBytes {
		return bytesShape
	}
	if a.collation == 0 || b.strength > a.strength || b.strength == a.strength && b.collation == sql.Collation_Default {
		a = b
	}
	return shape{kind: kindText, collation: a.collation, strength: a.strength}
}

// unify returns the shape that holds the values of both a and b, as for COALESCE and UNION.
func unify(a, b shape) shape {
	isSingle := a.isSingle && b.isSmall || a.isSmall && b.isSingle
	a.isHex, b.isHex, a.isCondition, b.isCondition = false, false, false, false
	switch {
	case isSingle:
		return shape{kind: kindFloat, isSingle: true}
	case a.kind == kindNull || a == b:
		return b
	case b.kind == kindNull:
		return a
	case a.isInteger() && a.kind == b.kind:
		return a.numeric()
	case a.isInteger() && b.isInteger():
		return decimalShape
	case a.isNumber() && b.isNumber() && max(a.kind, b.kind) == kindFloat:
		return floatShape
	case a.isNumber() && b.isNumber(), a.kind == kindTime && b.kind == kindTime:
		return shape{kind: max(a.kind, b.kind), scale: max(a.scale, b.scale)}
	case a.isTemporal() && b.isTemporal():
		return shape{kind: kindDatetime, scale: max(a.scale, b.scale)}
	}
	return stringOf(a, b)
}

// comparedAs returns the shape in which a is compared with b.
func comparedAs(a, b shape) shape {
	switch {
	case a.kind == kindJSON || b.kind == kindJSON:
		return jsonShape
	case a.hasDate() || b.hasDate():
		return datetimeShape
	case (a.kind == kindTime || b.kind == kindTime) && !a.isNumber() && !b.isNumber():
		return timeShape
	case a.isNumber() || b.isNumber():
		return unify(a.numeric(), b.numeric())
	}
	return stringOf(a, b)
}
