package events

import (
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// All keys are system keys, so an event neither raises the revision nor wakes a watch.
const (
	eventPrefix        = machine.SystemPrefix + "events/log/"
	eventPrefixEnd     = machine.SystemPrefix + "events/log0"
	conditionPrefix    = machine.SystemPrefix + "events/condition/"
	conditionPrefixEnd = machine.SystemPrefix + "events/condition0"
	cursorKey          = machine.SystemPrefix + "events/cursor"
	sequenceKey        = machine.SystemPrefix + "seq/event"

	firstID = 1
)

// eventKey inverts the id, so that the latest event has the first key.
func eventKey(id uint64) string { return state.IDKey(eventPrefix, ^id) }
