package machine

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Limits for the results that all sessions remember together. All members must have the same
// limits, so a change needs a new command version.
//
// 1,000 frontends with 64 running requests each have 64,000 results. These are small and take 20
// MiB. Above softResultLimit, only sessions with many results of their own are refused. So a few
// clients that never acknowledge results can't stop the others.
const (
	maxAllResults   = 128 << 20
	softResultLimit = maxAllResults / 2
	// sessionFairShare is the size that a session may always use between softResultLimit and
	// maxAllResults.
	sessionFairShare = 256 << 10
	// resultCost is the approximate memory for a result in addition to its own bytes: its key, and
	// its place in the tree.
	resultCost = 256
	// resultsSince is the command version that introduced these limits.
	resultsSince = 3
)

// costOf returns the approximate memory for the results of a session, in bytes.
func costOf(s *storagepb.SessionRecord) uint64 { return s.ResultBytes + resultCost*s.Results }

// Numbers of fields in storagepb.SessionRecord.
const (
	sessionResultsField     = 4
	sessionResultBytesField = 5
)

// costOfEncoded returns the same as costOf for an encoded record, and 0 if the key is not the key
// of a session.
func costOfEncoded(key string, value []byte) uint64 {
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
	return costOf(&s)
}

// costOfAll returns the sum of costOf over all sessions.
func costOfAll(v state.View) (cost uint64) {
	for _, record := range Sessions(v) {
		cost += costOf(record)
	}
	return cost
}

// checkResults returns ErrSessionFull if a session can't remember another result. others is the
// memory for the results of the other sessions.
func (m *Machine) checkResults(id *storagepb.CommandId, session *storagepb.SessionRecord, others uint64) error {
	if session.Results >= maxResults || session.ResultBytes >= maxResultBytes {
		return metasrv.ErrSessionFull.With("session %d has %d unacknowledged results of %d bytes. The last acknowledged sequence is %d",
			id.Session, session.Results, session.ResultBytes, session.Acknowledged)
	}
	own := costOf(session)
	all := own + others
	if m.pos.Version < resultsSince || all < softResultLimit || all < maxAllResults && own < sessionFairShare {
		return nil
	}
	return metasrv.ErrSessionFull.With("unacknowledged results take %d MiB in all sessions, and at most %d MiB are allowed. They take %d KiB "+
		"in session %d. Acknowledge results, or close unused sessions. An unused session expires after %s",
		all>>20, maxAllResults>>20, own>>10, id.Session, SessionTTL(m, m.pos.Now))
}
