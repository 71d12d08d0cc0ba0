package machine

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Limits for the results that one session remembers. At the limit, a command is refused until the
// client acknowledges results. All members must have the same limits, so a change needs a new
// command version.
const (
	maxResults     = 4096
	maxResultBytes = 16 << 20
)

// resultKey returns the key of a remembered result. Results aren't part of the session's record, so
// that each write is small.
func resultKey(session, sequence uint64) string {
	return fmt.Sprintf("%s/%016x", sessionKey(session), sequence)
}

// isResult reports whether a key is the key of a remembered result.
func isResult[K string | []byte](key K) bool {
	return len(key) > len(sessionPrefix)+len("0000000000000000") && string(key[:len(sessionPrefix)]) == sessionPrefix
}

// refusalField is the number of the field storagepb.Result.refusal.
const refusalField = 2

// withoutMessage returns a remembered result without the message of its refusal. Builds may have
// different messages, so neither commands nor the hash of the state may depend on them.
func withoutMessage(value []byte) []byte {
	if _, refusal := state.Field(value, refusalField); refusal == nil {
		return value
	}
	result := &storagepb.Result{}
	if err := state.Decode(value, result); err != nil || result.Refusal == nil {
		return value
	}
	result.Refusal.Message = ""
	return state.Encode(result)
}

func resultBytes(value []byte) uint64 { return uint64(len(withoutMessage(value))) }

// executeOnce executes a command with an id at most once, and remembers its result.
func (m *Machine) executeOnce(term uint64, c *storagepb.Command, dst *storagepb.Result, out *Outcome) (*storagepb.Result, error) {
	session, remembered, err := m.lookupResult(c.Id)
	switch {
	case err != nil:
		return refusal(err, m.pos.Revision)
	case remembered != nil && remembered.Kind != c.Kind:
		return refusal(metasrv.InvalidArgument("header.request_id", "sequence %d of session %d was already used for another request, a %s",
			c.Id.Sequence, c.Id.Session, remembered.Kind), m.pos.Revision)
	case remembered != nil:
		return remembered, nil
	}
	// This transaction is separate from the command's own, which may be rolled back. Don't call
	// t.Get before the command is executed. t would remember a place in the tree that the command
	// may change.
	t := &tx{tree: m.tree}
	others := m.results - costOf(session)
	acknowledge(t, session, c.Id)
	session.LastUsedMs = uint64(m.pos.Now)
	var result *storagepb.Result
	if full := m.checkResults(c.Id, session, others); full != nil {
		result, err = refusal(full, m.pos.Revision)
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
		if isFinal(result) {
			value := state.Encode(result)
			t.Put(resultKey(c.Id.Session, c.Id.Sequence), value)
			session.Results++
			session.ResultBytes += resultBytes(value)
		}
		t.Put(sessionKey(c.Id.Session), state.Encode(session))
	}
	m.finish(t, out)
	return result, nil
}

// isFinal reports whether every retry must get this result. Some refusals don't depend on the
// content of the command, so a retry with the same id may succeed.
func isFinal(r *storagepb.Result) bool {
	switch r.GetRefusal().GetReason() {
	case metasrv.ErrSessionFull.Reason, // not executed
		metasrv.ErrStaleIncarnation.Reason, // the node has registered again since the command was planned
		metasrv.ErrStaleTerm.Reason:
		return false
	}
	return true
}

// lookupResult returns the session of a command, and the command's result if it was executed
// before. It returns ErrSessionExpired if the command must not be executed.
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
	result, err := Remembered(m, id)
	return session, result, err
}

// Remembered returns the remembered result of the command with an id, or nil. Call it before
// refusing a proposal, because a retry of an executed command must get its result.
func Remembered(v state.View, id *storagepb.CommandId) (*storagepb.Result, error) {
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

// acknowledge removes the results that the client has acknowledged. The client can't acknowledge
// the current command yet.
func acknowledge(t *tx, session *storagepb.SessionRecord, id *storagepb.CommandId) {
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
