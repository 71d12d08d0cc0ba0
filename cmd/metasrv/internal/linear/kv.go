package linear

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// KeysPerGroup is the number of keys in a key group. Each KV operation touches only one group, and
// a slot is a key's index in the group.
const KeysPerGroup = 3

// KVState holds the values of one key group. "" means a missing key, because the workload never
// writes empty values.
type KVState [KeysPerGroup]string

// AllSlots is the Slot value that selects every key of a key group.
const AllSlots = -1

// KVAction is one step of a KVCall. It is a read unless Put, Delete or Move is set.
type KVAction struct {
	// Put writes Value to the key at Slot. Delete removes that key. Move renames it to the key at
	// To.
	Put, Delete, Move bool
	Slot, To          int
	Value             string
	// Blind is true for a write whose response omits the previous values.
	Blind bool
}

// KVCondition is a condition on a key, or on all keys of a group (AllSlots).
//
//   - With a Value, the key must exist with this value. With Not, it must exist with another value.
//     For AllSlots, at least one key must exist, and the condition must hold for every existing
//     key.
//   - Without a Value, the key must be missing. With Not, it must exist. For AllSlots, every key
//     must be missing. With Not, at least one must exist.
type KVCondition struct {
	Slot  int
	Value string
	Not   bool
}

func (c KVCondition) holds(s KVState) bool {
	there, all := false, true
	for i, value := range s {
		if value != "" && slotSelectsKey(c.Slot, i) {
			there = true
			all = all && (value == c.Value) != c.Not
		}
	}
	if c.Value == "" {
		return there == c.Not
	}
	return there && all
}

// slotSelectsKey reports whether slot, which may be AllSlots, selects the given key index.
func slotSelectsKey(slot, key int) bool { return slot == AllSlots || slot == key }

// KVCall is an operation on one group of keys. It executes Then if all comparisons hold, and
// otherwise Else. Each action sees the effects of the previous ones.
type KVCall struct {
	Group   string
	Compare []KVCondition
	Then    []KVAction
	Else    []KVAction
	// Name is the type of RPC that carries the operation, such as "put" or "txn".
	Name string
}

// KVResponse is the response to a KVCall. Else is true if the else branch ran. Found holds, per
// action, the previous values of the affected keys. For a move, that is the source value, or the
// destination value if the source is missing.
type KVResponse struct {
	Else  bool
	Found []KVState
}

// MayWrite reports whether the operation can change anything.
func (c *KVCall) MayWrite() bool {
	return slices.ContainsFunc(slices.Concat(c.Then, c.Else), func(a KVAction) bool { return a.Put || a.Delete || a.Move })
}

// executedBranch returns the actions of the branch that was executed.
func (c *KVCall) executedBranch(a *KVResponse) []KVAction {
	if a.Else {
		return c.Else
	}
	return c.Then
}

// apply applies c to the model state s, and returns the new state and the expected response.
func (c *KVCall) apply(s KVState) (KVState, KVResponse) {
	var response KVResponse
	for _, cmp := range c.Compare {
		response.Else = response.Else || !cmp.holds(s)
	}
	for _, a := range c.executedBranch(&response) {
		var found KVState
		s, found = a.apply(s)
		response.Found = append(response.Found, found)
	}
	return s, response
}

// apply applies the action to s, and returns the new state and the values that the action read.
func (a KVAction) apply(s KVState) (after, found KVState) {
	after = s
	if a.Move {
		told := a.Slot
		if s[a.Slot] == "" {
			told = a.To
		} else {
			after[a.Slot] = ""
			after[a.To] = s[a.Slot]
		}
		found[told] = s[told]
		return after, found
	}
	for i := range s {
		if !slotSelectsKey(a.Slot, i) {
			continue
		}
		if !a.Blind {
			found[i] = s[i]
		}
		if a.Put || a.Delete {
			after[i] = a.Value
		}
	}
	return after, found
}

// UpdateCachedValues returns a client's cached values of the key group, updated with the reads and
// writes that response confirms.
func (c *KVCall) UpdateCachedValues(before KVState, response KVResponse) KVState {
	for i, a := range c.executedBranch(&response) {
		for slot, value := range response.Found[i] {
			if slotSelectsKey(a.Slot, slot) && !a.Blind || value != "" {
				before[slot] = value
			}
		}
		before, _ = a.apply(before)
	}
	return before
}

func (a *KVResponse) equal(b *KVResponse) bool {
	return a.Else == b.Else && slices.Equal(a.Found, b.Found)
}

// didModifyStore reports whether response shows that c modified the store.
func didModifyStore(c *KVCall, response *KVResponse) bool {
	for i, a := range c.executedBranch(response) {
		switch found := response.Found[i]; {
		case a.Put, a.Delete && (a.Blind || found != KVState{}), a.Move && a.Slot != a.To && found[a.Slot] != "":
			return true
		}
	}
	return false
}

// kvModel is the porcupine model of the key-value store. Histories are partitioned by key group.
var kvModel = porcupine.Model{
	Partition: partitionBy(func(in any) string { return in.(KVCall).Group }),
	Init:      func() any { return KVState{} },
	Hash:      hashState[KVState],
	Step: func(s, in, out any) (bool, any) {
		call := in.(KVCall)
		after, response := call.apply(s.(KVState))
		if out == nil {
			return true, after
		}
		got := out.(KVResponse)
		return response.equal(&got), after
	},
	DescribeOperation: func(in, out any) string {
		call := in.(KVCall)
		return call.String() + " → " + describeResponse(out)
	},
	DescribeState: func(s any) string { return s.(KVState).String() },
}

func (s KVState) String() string {
	var b strings.Builder
	for i, v := range s {
		v = cmp.Or(v, "-")
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(v)
	}
	return b.String()
}

func (c *KVCall) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", c.Name, c.Group)
	for _, cmp := range c.Compare {
		operator := "="
		if cmp.Not {
			operator = "!="
		}
		fmt.Fprintf(&b, " if %s%s%q", slotName(cmp.Slot), operator, cmp.Value)
	}
	describeActions(&b, c.Then)
	if len(c.Else) > 0 {
		b.WriteString(" else")
		describeActions(&b, c.Else)
	}
	return b.String()
}

func describeActions(b *strings.Builder, actions []KVAction) {
	for _, a := range actions {
		switch slot := slotName(a.Slot); {
		case a.Put:
			fmt.Fprintf(b, " put %s=%s", slot, a.Value)
		case a.Delete:
			fmt.Fprintf(b, " delete %s", slot)
		case a.Move:
			fmt.Fprintf(b, " move %s to %d", slot, a.To)
		default:
			fmt.Fprintf(b, " get %s", slot)
		}
	}
}

func slotName(slot int) string {
	if slot == AllSlots {
		return "*"
	}
	return fmt.Sprint(slot)
}

func describeResponse(out any) string {
	if out == nil {
		return "?"
	}
	a := out.(KVResponse)
	branch := ""
	if a.Else {
		branch = "else "
	}
	return fmt.Sprintf("%s%v", branch, a.Found)
}

// partitionBy returns a porcupine partition function that groups operations by name(input).
func partitionBy(name func(in any) string) func([]porcupine.Operation) [][]porcupine.Operation {
	return func(history []porcupine.Operation) [][]porcupine.Operation {
		var parts [][]porcupine.Operation
		index := map[string]int{}
		for _, op := range history {
			key := name(op.Input)
			at, known := index[key]
			if !known {
				at = len(parts)
				index[key], parts = at, append(parts, nil)
			}
			parts[at] = append(parts[at], op)
		}
		return parts
	}
}
