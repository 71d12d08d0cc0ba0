package expr

import (
	"slices"
	"time"
)

// anyArgument returns the shape of a function that returns one of its arguments.
func anyArgument(c *Call) (s shape) {
	for _, a := range c.args {
		s = unify(s, a.shape)
	}
	return s
}

func firstArgument(c *Call) shape { return unify(c.args[0].shape, shape{}) }

// choice defines CASE and IF. From the argument first on, it has pairs of a test and a result, and
// then the result of ELSE.
func choice(params string, first int, passes func(c *Call, i int) bool) definition {
	result := func(c *Call) shape {
		s := c.args[len(c.args)-1].shape
		for i := first + 1; i < len(c.args); i += 2 {
			s = unify(s, c.args[i].shape)
		}
		return s
	}
	return definition{params, result, func(c *Call) Value {
		i := first
		for i+1 < len(c.args) && !passes(c, i) {
			i += 2
		}
		i = min(i+1, len(c.args)-1)
		c.chosen = &c.args[i]
		return c.as(i, c.result)
	}}
}

func coalesce(c *Call) Value {
	for i := range c.args {
		if c.get(i) != nil {
			return c.as(i, c.result)
		}
	}
	return nil
}

func nullIf(c *Call) Value {
	if c.equals(0, 1) {
		return nil
	}
	return c.get(0)
}

// extreme defines GREATEST for the sign 1, and LEAST for -1.
func extreme(sign int) definition {
	result := func(c *Call) shape {
		has := func(is func(kind) bool) bool {
			return slices.ContainsFunc(c.args, func(a argument) bool { return is(a.kind) })
		}
		s := anyArgument(c)
		switch {
		case has(kind.isTemporal) && has(kind.isNumber):
			c.refuse("that compares times with numbers", "use FROM_UNIXTIME")
		case has(func(k kind) bool { return k == kindJSON }):
			return textShape
		case has(kind.hasDate) && s.isString():
			s = shape{}
			for i := range c.args {
				s = unify(s, c.temporalShape(i))
			}
			if !has(func(k kind) bool { return k == s.kind }) {
				c.refuse("of a DATE and text with a time", "use CAST(… AS DATETIME)")
			}
		}
		return s
	}
	return definition{"vv*", result, func(c *Call) Value {
		best := c.operand(0, c.result)
		for i := range c.args {
			if v := c.operand(i, c.result); c.result.order(v, best) == sign {
				best = v
			}
		}
		if t, ok := best.(time.Time); ok && t.Year() <= 0 {
			return c.fail(outOfRange(c.result.kind))
		}
		return best
	}}
}

// stringFrom returns the shape of a string that is made from the arguments from first on.
func stringFrom(first int) func(*Call) shape {
	return func(c *Call) (s shape) {
		for _, a := range c.args[first:] {
			s = stringOf(s, a.shape)
		}
		return s
	}
}

func element(c *Call) Value {
	if i := c.int(0); i >= 1 && i < int64(len(c.args)) {
		return c.as(int(i), c.result)
	}
	return nil
}

func field(c *Call) Value {
	s := anyArgument(c)
	if !s.isNumber() && slices.ContainsFunc(c.args, func(a argument) bool { return a.isNumber() }) {
		s = floatShape
	}
	for i := 1; i < len(c.args) && c.get(0) != nil; i++ {
		if s.order(c.as(0, s), c.as(i, s)) == 0 {
			return i
		}
	}
	return 0
}
