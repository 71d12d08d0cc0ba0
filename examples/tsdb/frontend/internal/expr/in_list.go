package expr

import (
	"fmt"

	"github.com/dolthub/go-mysql-server/sql"
)

// inRowsName begins the name of a call from NewInRows.
const inRowsName = "in rows of "

// NewInRows returns "(a, b) IN ((c, d), …)" for rows of width values. args has all the values.
func NewInRows(width int, args ...sql.Expression) (sql.Expression, error) {
	return newCall(fmt.Sprint(inRowsName, width), definition{"_*", anInt, func(c *Call) Value { return c.inList(width) }}, args...)
}

// constantList indexes an IN list. It names a row by the position of the row's first argument.
type constantList struct {
	// keys has the rows of constants that are not NULL, and are compared in shapes.
	shapes []shape
	keys   map[string]bool
	// others has the rows that keys lacks.
	all, others []int
}

func (c *Call) newConstantList(width int) *constantList {
	l := &constantList{keys: map[string]bool{}}
	for i := range width {
		l.shapes = append(l.shapes, c.comparedAs(i, width+i))
	}
	for row := width; row < len(c.args); row += width {
		isHashable := true
		for i, s := range l.shapes {
			a := &c.args[row+i]
			isHashable = isHashable && c.comparedAs(i, row+i) == s && a.kind != kindTime && a.isConstant && c.get(row+i) != nil
		}
		if l.all = append(l.all, row); isHashable {
			l.keys[string(c.rowKey(row, l.shapes))] = true
		} else {
			l.others = append(l.others, row)
		}
	}
	return l
}

func (c *Call) rowKey(row int, shapes []shape) (key []byte) {
	for i, s := range shapes {
		key = s.appendKey(key, c.operand(row+i, s))
	}
	return key
}

// inList reports whether the first width arguments equal one of the following rows of that width.
func (c *Call) inList(width int) Value {
	if c.list == nil {
		c.list = c.newConstantList(width)
	}
	hasNull := false
	for i := range width {
		hasNull = hasNull || c.get(i) == nil
	}
	candidates := c.list.others
	if hasNull {
		candidates = c.list.all
	} else if len(c.list.keys) > 0 && c.list.keys[string(c.rowKey(0, c.list.shapes))] {
		return true
	}
	var result Value = false
	for _, row := range candidates {
		switch equal := c.equalsRow(row, width); {
		case equal == nil && hasNull: // no other row can be equal
			return nil
		case equal == nil:
			result = nil
		case equal == true:
			return true
		}
	}
	return result
}

// equalsRow compares the first width arguments with a row. The result is true, false or NULL.
func (c *Call) equalsRow(row, width int) Value {
	var result Value = true
	for i := range width {
		if order, known := c.compare(i, row+i); !known {
			result = nil
		} else if order != 0 {
			return false
		}
	}
	return result
}
