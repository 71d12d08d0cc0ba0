package machine

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Per-session limits on the command results cached for deduplication. At a limit, commands are
// rejected until the client acknowledges results. All members must use the same limits, so changing
// them requires a new command version.
const (
	maxSessionResults     = 4096
	maxSessionResultBytes = 16 << 20
)

// resultKey returns the key of a cached command result. Each result has its own key, so that a
// write doesn't rewrite the session's other results.
func resultKey(session, sequence uint64) string {
	return fmt.Sprintf("%s/%016x", sessionKey(session), sequence)
}

// isResultKey reports whether key stores a cached command result.
func isResultKey[K string | []byte](key K) bool {
	return len(key) > len(sessionPrefix)+len("0000000000000000") && string(key[:len(sessionPrefix)]) == sessionPrefix
}

// refusalFieldNumber is the protobuf field number of storagepb.Result.refusal.
const refusalFieldNumber = 2

// stripErrorText strips the error text from an encoded command result. The text may differ between
// builds, so it must not affect command execution or the state hash.
func stripErrorText(value []byte) []byte {
	if _, refusal := state.Field(value, refusalFieldNumber); refusal == nil {
		return value
	}
	result := &storagepb.Result{}
	if err := state.Decode(value, result); err != nil || result.Refusal == nil {
		return value
	}
	result.Refusal.Message = ""
	return state.Encode(result)
}

func resultBytes(value []byte) uint64 { return uint64(len(stripErrorText(value))) }

// executeOnce executes c and caches the result under c.Id. For a duplicate, it returns the cached
// result.
func (m *Machine) executeOnce(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, error) {
	session, remembered, err := m.lookupResult(c.Id)
	switch {
	case err != nil:
		return errorToResult(err, m.pos.Revision)
	case remembered != nil && remembered.Kind != c.Kind:
		return errorToResult(metasrv.InvalidArgument("header.request_id", "sequence %d of session %d was already used for another request, a %s",
			c.Id.Sequence, c.Id.Session, remembered.Kind), m.pos.Revision)
	case remembered != nil:
		return remembered, nil
	}
	// Update the session in a separate transaction, because the command's transaction may be rolled
	// back. Don't call t.Get before executing the command: Get caches a tree position that the
	// command may invalidate.
	t := &tx{tree: m.tree}
	others := m.resultMemory - sessionMemory(session)
	deleteAckedResults(t, session, c.Id)
	session.LastUsedMs = uint64(m.pos.Now)
	var result *storagepb.Result
	if full := m.checkResultLimits(c.Id, session, others); full != nil {
		result, err = errorToResult(full, m.pos.Revision)
	} else {
		var message proto.Message
		if result, message, err = m.execute(term, c, dst, out); message != nil {
			result.Payload = state.Encode(message)
		}
	}
	if err != nil {
		return nil, err
	}
	result.Kind = c.Kind
	if _, open := m.tree.Get(sessionKey(c.Id.Session)); open { // false if the command closed its own session
		if isCacheableResult(result) {
			value := state.Encode(result)
			t.Put(resultKey(c.Id.Session, c.Id.Sequence), value)
			session.Results++
			session.ResultBytes += resultBytes(value)
		}
		t.Put(sessionKey(c.Id.Session), state.Encode(session))
	}
	m.commitTx(t, out)
	return result, nil
}

// isCacheableResult reports whether r should be cached for retries. Transient rejections are not
// cached, so that a retry with the same id can succeed.
func isCacheableResult(r *storagepb.Result) bool {
	switch r.GetRefusal().GetReason() {
	case metasrv.ErrSessionFull.Reason, // not executed
		metasrv.ErrStaleIncarnation.Reason, // the node has registered again since the command was planned
		metasrv.ErrStaleTerm.Reason:
		return false
	}
	return true
}

// lookupResult returns the session of id, and the cached result if the command was already
// executed. It returns ErrSessionExpired if the session is closed or the result was already
// acknowledged.
func (m *Machine) lookupResult(id *storagepb.CommandId) (*storagepb.SessionRecord, *storagepb.Result, error) {
	value, ok := m.tree.Get(sessionKey(id.Session))
	if !ok {
		return nil, nil, metasrv.ErrSessionExpired.With("session %d is not open", id.Session)
	}
	session := &storagepb.SessionRecord{}
	if err := state.Decode(value, session); err != nil {
		return nil, nil, err
	}
	if id.Sequence <= session.Acknowledged {
		return nil, nil, metasrv.ErrSessionExpired.With("sequence %d of session %d was acknowledged, so its result is no longer available",
			id.Sequence, id.Session)
	}
	result, err := CachedResult(m, id)
	return session, result, err
}

// CachedResult returns the cached result of the command with the given id, or nil. Call it before
// rejecting a proposal, because a retry of an executed command must get the original result.
func CachedResult(v state.View, id *storagepb.CommandId) (*storagepb.Result, error) {
	value, ok := v.Get(resultKey(id.GetSession(), id.GetSequence()))
	if !ok {
		return nil, nil
	}
	result := &storagepb.Result{}
	if err := state.Decode(value, result); err != nil {
		return nil, err
	}
	return result, nil
}

// deleteAckedResults deletes the session's cached results up to sequence number id.Acknowledged. It
// caps that number at id.Sequence-1, so that a command can't acknowledge itself.
func deleteAckedResults(t *tx, session *storagepb.SessionRecord, id *storagepb.CommandId) {
	acknowledged := min(id.Acknowledged, id.Sequence-1)
	if acknowledged <= session.Acknowledged {
		return
	}
	for key, value := range t.Ascend(resultKey(id.Session, session.Acknowledged+1), resultKey(id.Session, acknowledged+1)) {
		t.Delete(key)
		session.Results -= min(session.Results, 1)
		session.ResultBytes -= min(session.ResultBytes, resultBytes(value))
	}
	session.Acknowledged = acknowledged
}
