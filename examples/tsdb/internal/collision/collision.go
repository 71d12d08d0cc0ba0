// Package collision says which changes to a row would lose a point whose series, time or retention
// policy the primary key doesn't hold. Frontends apply the rule within a write, and region leaders
// to stored rows.
package collision

import (
	"slices"
	"strconv"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// OptionAmbiguous marks a table whose points differ in ways that rows don't record: in the letter
// case of a name, or in whether a name is a tag or a field. Its value is the first such name.
const OptionAmbiguous = "ambiguous_points"

// TagOption returns the table option that marks a column outside the primary key as a tag.
func TagOption(s *metasrvpb.TableSchema, column int) string {
	return "tag_column_" + strconv.FormatUint(tableschema.ColumnID(s, column), 10)
}

// Rule limits how a point may change the row with its key.
type Rule struct {
	// Fixed has the indexes of the columns that must not change, not even from or to NULL.
	Fixed []int
	// KeepValues means that only NULLs may change in the other columns.
	KeepValues bool
}

// NewRule returns the rule that the options of s record, with more fixed columns.
func NewRule(s *metasrvpb.TableSchema, fixed ...string) Rule {
	r := Rule{KeepValues: s.GetOptions()[OptionAmbiguous] != "" || s.GetOptions()[OptionMixed] != ""}
	for i, c := range s.GetColumns() {
		if (slices.Contains(fixed, c.GetName()) || s.GetOptions()[TagOption(s, i)] != "") && !slices.Contains(s.GetPrimaryKey(), c.GetName()) {
			r.Fixed = append(r.Fixed, i)
		}
	}
	return r
}

// IsEmpty reports whether r allows all changes.
func (r Rule) IsEmpty() bool { return !r.KeepValues && len(r.Fixed) == 0 }

// Forbids reports whether next must not be written over old. With merge, a NULL keeps old.
func (r Rule) Forbids(column int, old, next partition.Value, merge bool) bool {
	return old != next && (slices.Contains(r.Fixed, column) || r.KeepValues && !old.IsNull() && (!merge || !next.IsNull()))
}
