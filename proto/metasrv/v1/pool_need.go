package metasrvpb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Accepts reports whether a datanode with these labels and abilities belongs to the pool.
func (x *PoolNeed) Accepts(labels map[string]string, abilities AbilitySet) bool {
	for name, value := range x.GetLabels() {
		if labels[name] != value {
			return false
		}
	}
	for _, label := range x.GetForbiddenLabels() {
		name, value, _ := strings.Cut(label, "=")
		if actual, ok := labels[name]; ok && actual == value {
			return false
		}
	}
	if x.GetLocalStorage() && abilities&AbilitiesOf(Ability_ABILITY_SHARED_STORAGE) != 0 {
		return false
	}
	return (x.GetZone() == "" || x.GetZone() == labels["zone"]) && AbilitiesOf(x.GetAbilities()...)&^abilities == 0
}

// Phrase describes the pool, such as "in zone a with tier=hot". It is "" if any datanode will do.
func (x *PoolNeed) Phrase() string {
	var parts, required []string
	if x.GetZone() != "" {
		parts = append(parts, "in zone "+x.GetZone())
	}
	for _, name := range slices.Sorted(maps.Keys(x.GetLabels())) {
		required = append(required, name+"="+x.GetLabels()[name])
	}
	abilities := AbilitiesOf(x.GetAbilities()...)
	if x.GetSharedStoreId() != 0 {
		abilities &^= AbilitiesOf(Ability_ABILITY_SHARED_STORAGE) // the store implies it
	}
	if abilities != 0 {
		required = append(required, abilities.Phrase())
	}
	if x.GetSharedStoreId() != 0 {
		required = append(required, fmt.Sprint("shared store ", x.GetSharedStoreId()))
	}
	if x.GetLocalStorage() {
		required = append(required, "local storage")
	}
	if len(required) > 0 {
		parts = append(parts, "with "+strings.Join(required, " and "))
	}
	if len(x.GetForbiddenLabels()) > 0 {
		parts = append(parts, "without "+strings.Join(x.GetForbiddenLabels(), " or "))
	}
	return strings.Join(parts, " ")
}
