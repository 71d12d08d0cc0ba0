package health

import (
	"maps"
	"slices"
	"strings"
)

// MemberFlags has the values of flags that all members must share, by member id and flag. A member
// of another release may lack a flag, and then doesn't count for it.
type MemberFlags map[string]map[string]string

// groupByValue groups the member ids by their value of flag. Each group is sorted.
func (all MemberFlags) groupByValue(flag string) map[string][]string {
	ids := map[string][]string{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if value, reported := all[id][flag]; reported {
			ids[value] = append(ids[value], id)
		}
	}
	return ids
}

// Differences returns the sorted flags whose values differ between the members.
func (all MemberFlags) Differences() []string {
	flags := map[string]string{}
	for _, values := range all {
		maps.Copy(flags, values)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(flags)), func(flag string) bool { return len(all.groupByValue(flag)) < 2 })
}

// describeDifferences returns a text such as "--down-after is 10s at m1, m2 but 1m0s at m3".
func (all MemberFlags) describeDifferences() string {
	var differences []string
	for _, flag := range all.Differences() {
		var values []string
		ids := all.groupByValue(flag)
		for _, value := range slices.Sorted(maps.Keys(ids)) {
			values = append(values, value+" at "+strings.Join(ids[value], ", "))
		}
		differences = append(differences, "--"+flag+" is "+strings.Join(values, " but "))
	}
	return strings.Join(differences, "; ")
}

// FlagsDiffer describes members with different values of flags that they must share.
func FlagsDiffer(all MemberFlags) Problem {
	return rowOf("flags_differ").problem("the settings of the members differ, so a change of the metasrv leader may not work as expected: %s",
		all.describeDifferences()).
		suchAs(subjects(subjectMember, slices.Sorted(maps.Keys(all)))...).
		run("Give all members the same values, and restart the changed members one at a time", cmdRestartMember)
}
