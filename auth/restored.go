package auth

import (
	"cmp"
	"slices"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// confirmTokens marks all tokens as confirmed by an admin. Confirmation is needed because a restore
// can bring back tokens that were revoked after the backup.
//
// A token is confirmed if its ConfirmedRestoreMs equals the time of the latest restore. Each
// restore therefore makes all tokens unconfirmed.

func confirmTokens(tx state.Tx, _ *storagepb.ConfirmTokens) (*storagepb.ConfirmTokensResult, error) {
	result, restore := &storagepb.ConfirmTokensResult{}, state.RestoredAt(tx)
	for key, t := range tokensByKey(tx) {
		if t.GetConfirmedRestoreMs() != restore {
			t.ConfirmedRestoreMs = restore
			tx.Put(key, state.Encode(t))
			result.Confirmed++
		}
	}
	return result, nil
}

// UnconfirmedTokenOwners returns a Caller for each restored token that is neither confirmed nor
// expired at nowMs. The most privileged roles come first.
func UnconfirmedTokenOwners(v state.View, nowMs int64) (callers []Caller) {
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
