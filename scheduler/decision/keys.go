package decision

import "github.com/metasrv/metasrv/raftfsm/state"

// Keys and prefixes of open decisions, ended decisions and the settings.
const (
	openPrefix  = "decision/open/"
	openStop    = "decision/open0"
	endedPrefix = "decision/end/"
	endedStop   = "decision/end0"
	// SettingsKey is the key of the SchedulerRecord.
	SettingsKey = "decision/settings"

	sequenceKey   = "seq/decision"
	endedKey      = "seq/decisions-ended"
	bytesKey      = "seq/decisions-bytes"
	firstSequence = 1
)

func openID(id uint64) string { return state.IDKey(openPrefix, id) }

func endedID(id uint64) string { return state.IDKey(endedPrefix, id) }

// keyOf returns the state key of decision id. Open and finished decisions have different prefixes.
func keyOf(id uint64, ended bool) string {
	if ended {
		return endedID(id)
	}
	return openID(id)
}
