// Package points stores points of time series, whatever protocol they came by. It creates missing
// tables, and adds a column for each new tag and field.
package points

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
)

// Point is a set of values at one time. Its table and its tags identify its series.
type Point struct {
	// Number identifies the point in a Refusal, for example by its line.
	Number int
	Table  string
	// Values has at least one field. Names are distinct, ignoring letter case.
	Values []Value
	Time   time.Time
	// RetentionPolicy is InfluxDB's name for a set of points that no other set overwrites. The
	// default is autogen.
	RetentionPolicy string
}

func (p Point) policy() string { return cmp.Or(p.RetentionPolicy, collision.DefaultPolicy) }

// Value is a tag or a field.
type Value struct {
	Name  string
	IsTag bool
	// Value is a string. In a field, it may also be a bool, int64, uint64 or float64.
	Value any
	// IsNull stores NULL in a field. Value then only gives the type of the column.
	IsNull bool
}

// kind names the type of v in errors.
func (v Value) kind() string { return strings.TrimSuffix(fmt.Sprintf("%T", v.Value), "64") }

// Refusal says why a point can't be stored. Sending the point again doesn't help, unless
// cluster.NeedsUpgrade holds for Err.
type Refusal struct {
	Number int
	Err    error
}

// Result is the outcome of a write.
type Result struct {
	// Rows counts the rows that were sent to region leaders, including rows that they refused.
	Rows    int
	Refused []Refusal
}
