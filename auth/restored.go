package auth

import (
	"cmp"
	"slices"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A restored state can't know which of its tokens were revoked later. Each token has the time of
// the restore under which it was created or confirmed, so a restore makes all tokens unconfirmed.

func confirmTokens(tx state.Tx, _ *storagepb.ConfirmTokens) (*storagepb.ConfirmTokensResult, error) {
	result, restore := &storagepb.ConfirmTokensResult{}, state.RestoredAt(tx)
	for key, t := range tokens(tx) {
		if t.GetConfirmedRestoreMs() != restore {
			t.ConfirmedRestoreMs = restore
			tx.Put(key, state.Encode(t))
			result.Confirmed++
		}
	}
	return result, nil
}

// Unconfirmed returns the callers of the restored tokens that are valid at a wall time. The most
// powerful roles come first.
func Unconfirmed(v state.View, nowMs int64) (callers []Caller) {
	restore := state.RestoredAt(v)
	if restore == 0 {
		return nil
	}
	for t := range Tokens(v) {
		if t.GetConfirmedRestoreMs() != restore && !Expired(t, nowMs) {
			callers = append(callers, callerOf(t))
		}
	}
	slices.SortFunc(callers, func(a, b Caller) int { return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name)) })
	return callers
}
