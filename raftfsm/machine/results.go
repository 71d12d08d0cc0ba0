package machine

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Cluster-wide limits on the command results cached for deduplication. All members must use the
// same limits, so changing them requires a new command version.
//
// Above hardResultLimit, all sessions' commands are rejected. Above softResultLimit, only sessions
// that exceed sessionFairShareBytes are affected, so a few clients that never acknowledge results
// can't block the others. For scale, 1,000 frontends with 64 concurrent requests each need about 20
// MiB.
const (
	hardResultLimit = 128 << 20
	softResultLimit = hardResultLimit / 2
	// sessionFairShareBytes is the per-session limit in bytes while the total is above
	// softResultLimit.
	sessionFairShareBytes = 256 << 10
	// resultOverheadBytes is the approximate memory overhead of one cached result: its key and its
	// tree slot.
	resultOverheadBytes = 256
	// resultLimitsVersion is the command version that introduced the cluster-wide result limits.
	resultLimitsVersion = 3
)

// sessionMemory estimates the memory of session s's cached results, in bytes.
func sessionMemory(s *storagepb.SessionRecord) uint64 {
	return s.ResultBytes + resultOverheadBytes*s.Results
}

// Protobuf field numbers in storagepb.SessionRecord.
const (
	sessionResultsField     = 4
	sessionResultBytesField = 5
)

// encodedSessionMemory is like sessionMemory for an encoded SessionRecord. It returns 0 if key is
// not a session key.
func encodedSessionMemory(key string, value []byte) uint64 {
	if len(key) != len(sessionPrefix)+len("0000000000000000") || !strings.HasPrefix(key, sessionPrefix) {
		return 0
	}
	var s storagepb.SessionRecord
	_ = state.EachField(value, func(number protowire.Number, n uint64, _ []byte) error {
		switch number {
		case sessionResultsField:
			s.Results = n
		case sessionResultBytesField:
			s.ResultBytes = n
		}
		return nil
	})
	return sessionMemory(&s)
}

// totalSessionMemory estimates the memory of all sessions' cached results, in bytes.
func totalSessionMemory(v state.View) (cost uint64) {
	for _, record := range Sessions(v) {
		cost += sessionMemory(record)
	}
	return cost
}

// checkResultLimits returns ErrSessionFull if session may not cache another result. others is the
// memory used by all other sessions' results.
func (m *Machine) checkResultLimits(id *storagepb.CommandId, session *storagepb.SessionRecord, others uint64) error {
	if session.Results >= maxSessionResults || session.ResultBytes >= maxSessionResultBytes {
		return metasrv.ErrSessionFull.With("session %d has %d unacknowledged results of %d bytes. The last acknowledged sequence is %d",
			id.Session, session.Results, session.ResultBytes, session.Acknowledged)
	}
	own := sessionMemory(session)
	all := own + others
	if m.pos.Version < resultLimitsVersion || all < softResultLimit || all < hardResultLimit && own < sessionFairShareBytes {
		return nil
	}
	return metasrv.ErrSessionFull.With("unacknowledged results take %d MiB in all sessions, and at most %d MiB are allowed. They take %d KiB "+
		"in session %d. Acknowledge results, or close unused sessions. An unused session expires after %s",
		all>>20, hardResultLimit>>20, own>>10, id.Session, SessionTTL(m, m.pos.Now))
}
