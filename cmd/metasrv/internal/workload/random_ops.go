package workload

import "github.com/metasrv/metasrv/cmd/metasrv/internal/linear"

// Request types of the KV workload, as stored in KVCall.Name.
const (
	opGet           = "get"
	opRange         = "range"
	opBatchGet      = "batch-get"
	opPut           = "put"
	opBatchPut      = "batch-put"
	opCompareAndPut = "compare-and-put"
	opDeleteRange   = "delete"
	opBatchDelete   = "batch-delete"
	opMoveValue     = "move-value"
	opTxn           = "txn"
)

// randomRead returns a random read-only operation on the given key group.
func (w *worker) randomRead(group string) linear.KVCall {
	switch n := w.randomPercent(); {
	case n < 40:
		return linear.KVCall{Name: opRange, Group: group, Then: []linear.KVAction{{Slot: linear.AllSlots}}}
	case n < 46:
		return linear.KVCall{Name: opTxn, Group: group, Compare: w.randomComparisons(group), Then: []linear.KVAction{{Slot: linear.AllSlots}}, Else: []linear.KVAction{{Slot: w.randomSlot()}}}
	case n < 51:
		return linear.KVCall{Name: opBatchGet, Group: group, Then: w.randomActions(func(slot int) linear.KVAction { return linear.KVAction{Slot: slot} })}
	}
	return linear.KVCall{Name: opGet, Group: group, Then: []linear.KVAction{{Slot: w.randomSlot()}}}
}

// randomWrite returns a random write operation on the given key group.
func (w *worker) randomWrite(group string) linear.KVCall {
	slot, blind := w.randomSlot(), w.chance(50)
	call := linear.KVCall{Group: group}
	switch n := w.randomPercent(); {
	case n < 25:
		call.Name, call.Then = opPut, []linear.KVAction{{Put: true, Slot: slot, Value: w.nextValue(), Blind: blind}}
	case n < 47:
		call.Name, call.Compare = opCompareAndPut, []linear.KVCondition{{Slot: slot, Value: w.lastSeen[group][slot]}}
		call.Then, call.Else = []linear.KVAction{{Put: true, Slot: slot, Value: w.nextValue(), Blind: true}}, []linear.KVAction{{Slot: slot}}
	case n < 68:
		call.Name, call.Compare = opTxn, w.randomComparisons(group)
		call.Then, call.Else = w.randomTxnBranch(), []linear.KVAction{{Slot: linear.AllSlots}}
		if w.chance(50) {
			call.Else = w.randomTxnBranch()
		}
	case n < 78:
		call.Name = opBatchPut
		call.Then = w.randomActions(func(slot int) linear.KVAction {
			return linear.KVAction{Put: true, Slot: slot, Value: w.nextValue(), Blind: blind}
		})
	case n < 87:
		call.Name, call.Then = opMoveValue, []linear.KVAction{{Move: true, Slot: slot, To: w.randomSlot()}}
	case n < 91:
		call.Name = opBatchDelete
		call.Then = w.randomActions(func(slot int) linear.KVAction { return linear.KVAction{Delete: true, Slot: slot} })
	case n < 98:
		call.Name, call.Then = opDeleteRange, []linear.KVAction{{Delete: true, Slot: slot}}
	default:
		call.Name, call.Then = opDeleteRange, []linear.KVAction{{Delete: true, Slot: linear.AllSlots}}
	}
	return call
}

func (w *worker) randomSlot() int { return w.random.IntN(linear.KeysPerGroup) }

// randomActions returns an action for each of one or more random keys, in random order.
func (w *worker) randomActions(action func(slot int) linear.KVAction) []linear.KVAction {
	var actions []linear.KVAction
	for _, slot := range w.random.Perm(linear.KeysPerGroup)[:1+w.randomSlot()] {
		actions = append(actions, action(slot))
	}
	return actions
}

// randomComparisons returns up to two random transaction conditions. They use the last seen values,
// so that they often succeed.
func (w *worker) randomComparisons(group string) []linear.KVCondition {
	var all []linear.KVCondition
	for range w.random.IntN(3) {
		slot := w.randomSlot()
		c := linear.KVCondition{Slot: slot, Value: w.lastSeen[group][slot]}
		switch n := w.randomPercent(); {
		case n < 20:
			c.Not, c.Value = true, w.lastSeen[group][w.randomSlot()]
		case n < 36:
			c = linear.KVCondition{Slot: linear.AllSlots, Not: w.chance(80)}
		case n < 42:
			c.Slot, c.Not = linear.AllSlots, w.chance(50)
		}
		all = append(all, c)
	}
	return all
}

// randomTxnBranch returns a random transaction branch. The branch writes each key at most once, and
// may include reads before and after the writes.
func (w *worker) randomTxnBranch() []linear.KVAction {
	list := w.randomActions(func(slot int) linear.KVAction {
		if w.chance(30) {
			return linear.KVAction{Delete: true, Slot: slot}
		}
		return linear.KVAction{Put: true, Slot: slot, Value: w.nextValue(), Blind: w.chance(50)}
	})
	if w.chance(10) {
		list = []linear.KVAction{{Delete: true, Slot: linear.AllSlots}}
	}
	if w.chance(30) {
		list = append([]linear.KVAction{{Slot: w.randomSlot()}}, list...)
	}
	if w.chance(50) {
		list = append(list, linear.KVAction{Slot: linear.AllSlots})
	}
	return list
}
