package auth

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// authRequiredKey is a marker key that is present in the state while authentication is required.
const authRequiredKey = "auth/required"

// IsRequired reports whether the cluster requires authentication.
func IsRequired(v state.View) bool {
	_, required := v.Get(authRequiredKey)
	return required
}

func requireAuth(tx state.Tx, cmd *storagepb.RequireAuth) (*storagepb.RequireAuth, error) {
	switch {
	case cmd.GetRequired() == IsRequired(tx):
	case cmd.GetRequired():
		tx.Put(authRequiredKey, state.Encode(cmd))
	default:
		tx.Delete(authRequiredKey)
	}
	return cmd, nil
}
