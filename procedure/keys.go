package procedure

import (
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Keys and prefixes of running procedures, ended procedures, and locks.
const (
	RunningPrefix    = "procedure/run/"
	runningPrefixEnd = "procedure/run0"
	// EndedPrefix is the key prefix of the procedures that have ended.
	EndedPrefix    = "procedure/end/"
	endedPrefixEnd = "procedure/end0"
	lockPrefix     = "procedure/lock/"
	lockPrefixEnd  = "procedure/lock0"

	sequenceKey     = "seq/procedure"
	runningCountKey = "seq/procedures-running"
	endedCountKey   = "seq/procedures-ended"
	firstSequence   = 1
)

func runningRecordKey(id uint64) string { return state.IDKey(RunningPrefix, id) }

func endedRecordKey(id uint64) string { return state.IDKey(EndedPrefix, id) }

func regionLockKey(id metasrv.RegionID) string {
	return state.IDKey(lockPrefix+"region/", uint64(id))
}

func nodeLockKey(id metasrv.NodeID) string { return state.IDKey(lockPrefix+"node/", uint64(id)) }

func tableLockKey(id metasrv.TableID) string { return state.IDKey(lockPrefix+"table/", uint64(id)) }

func encodeID(id uint64) []byte { return strconv.AppendUint(nil, id, 10) }

func decodeID(value []byte) uint64 {
	id, _ := strconv.ParseUint(string(value), 10, 64)
	return id
}
