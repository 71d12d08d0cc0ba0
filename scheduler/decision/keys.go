package decision

import "github.com/metasrv/metasrv/raftfsm/state"

// Keys and prefixes of open decisions, ended decisions and the settings.
const (
	openPrefix     = "decision/open/"
	openPrefixEnd  = "decision/open0"
	endedPrefix    = "decision/end/"
	endedPrefixEnd = "decision/end0"
	// SettingsKey is the key of the SchedulerRecord.
	SettingsKey = "decision/settings"

	sequenceKey   = "seq/decision"
	endedCountKey = "seq/decisions-ended"
	endedBytesKey = "seq/decisions-bytes"
	firstSequence = 1
)

func openRecordKey(id uint64) string { return state.IDKey(openPrefix, id) }

func endedRecordKey(id uint64) string { return state.IDKey(endedPrefix, id) }

// recordKey returns the state key of decision id. Open and finished decisions have different
// prefixes.
func recordKey(id uint64, ended bool) string {
	if ended {
		return endedRecordKey(id)
	}
	return openRecordKey(id)
}
