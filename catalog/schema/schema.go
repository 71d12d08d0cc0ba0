// Package schema compares the versions of a table's schema, and builds the changes for
// Catalog.ChangeTable. Frontends and datanodes use it too, so it knows nothing of the state.
package schema

import (
	"cmp"
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Version returns the version that a request names if it was made with s. It is never 0.
func Version(s *metasrvpb.TableSchema) uint64 { return max(1, s.GetVersion()) }

// Serves reports whether all column names of the given version mean the same columns in s. Version
// 0 stands for any schema.
func Serves(s *metasrvpb.TableSchema, version uint64) bool {
	return version == 0 || s.GetMinVersion() <= version && version <= Version(s)
}

// ColumnID returns the id of column i, or the id that it gets if s has no version yet.
func ColumnID(s *metasrvpb.TableSchema, i int) uint64 {
	return cmp.Or(s.GetColumns()[i].GetId(), uint64(i)+1)
}

// Positions returns the index in old of each column of next, or -1 for an added column. Any number
// of versions may lie between the two.
//
// If old has no version, it matches columns by their original names, because Catalog.AlterTable may
// have moved them without telling datanodes.
func Positions(old, next *metasrvpb.TableSchema) []int {
	type identity struct {
		id   uint64
		name string
	}
	identify := func(c *metasrvpb.Column) identity {
		switch {
		case old.GetVersion() != 0:
			return identity{id: c.GetId()}
		case c.GetId() != 0:
			return identity{name: c.GetOriginalName()}
		}
		return identity{name: c.GetName()}
	}
	numbers := make(map[identity]int, len(old.GetColumns()))
	for i, c := range old.GetColumns() {
		numbers[identify(c)] = i + 1
	}
	positions := make([]int, len(next.GetColumns()))
	for i, c := range next.GetColumns() {
		positions[i] = numbers[identify(c)] - 1
	}
	return positions
}

// CheckSuccessor returns an error if rows that are stored under old can't be read under next. That
// happens if a restore has missed old, or after an unchecked Catalog.AlterTable.
func CheckSuccessor(old, next *metasrvpb.TableSchema) error {
	if old == nil {
		return nil
	}
	for i, at := range Positions(old, next) {
		switch c := next.GetColumns()[i]; {
		case at < 0 && c.GetId() <= old.GetLastColumnId():
			return fmt.Errorf("column %q was dropped before", c.GetName())
		case at >= 0 && old.GetColumns()[at].GetType() != c.GetType():
			return fmt.Errorf("column %q had another type", c.GetName())
		}
	}
	before, after := old.GetPrimaryKey(), next.GetPrimaryKey()
	if len(after) < len(before) || !slices.Equal(before, after[:len(before)]) || len(before) == 0 && len(after) > 0 {
		return fmt.Errorf("the primary key %q can't become %q", before, after)
	}
	if old.GetTimeIndex() != next.GetTimeIndex() {
		return fmt.Errorf("the time index %q can't become %q", old.GetTimeIndex(), next.GetTimeIndex())
	}
	return nil
}

// Abilities returns the abilities that datanodes need for a table with the schema s.
func Abilities(s *metasrvpb.TableSchema) (set metasrvpb.AbilitySet) {
	if s.GetVersion() != 0 {
		set |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_ALTER)
	}
	if s.GetTtlMs() != 0 {
		set |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_TTL)
	}
	return set
}
