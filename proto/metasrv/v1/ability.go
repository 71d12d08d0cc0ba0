// Package metasrvpb has the messages and services of the public protocol.
package metasrvpb

import "strings"

// AbilitySet is a set of abilities. Bit n stands for the Ability with the number n.
type AbilitySet uint64

// AbilitiesOf returns the set of the given abilities. It ignores numbers outside 1 to 63.
func AbilitiesOf(list ...Ability) (s AbilitySet) {
	for _, a := range list {
		if a > 0 {
			s |= 1 << a
		}
	}
	return s
}

// MissingIn returns the abilities of s that a node lacks. info may be nil.
func (s AbilitySet) MissingIn(info *NodeInfo) AbilitySet {
	if s == 0 {
		return 0
	}
	return s &^ AbilitiesOf(info.GetAbilities()...)
}

// List returns the abilities in ascending order.
func (s AbilitySet) List() (list []Ability) {
	for a := Ability(1); s>>a != 0; a++ {
		if s>>a&1 != 0 {
			list = append(list, a)
		}
	}
	return list
}

// String returns the names of the abilities, such as "alter, ttl".
func (s AbilitySet) String() string {
	var names []string
	for _, a := range s.List() {
		names = append(names, strings.ToLower(strings.TrimPrefix(a.String(), "ABILITY_")))
	}
	return strings.Join(names, ", ")
}

// Phrase returns "the ability alter" or "the abilities alter, ttl", for messages.
func (s AbilitySet) Phrase() string {
	if len(s.List()) == 1 {
		return "the ability " + s.String()
	}
	return "the abilities " + s.String()
}
