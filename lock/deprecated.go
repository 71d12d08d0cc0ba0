package lock

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ExpiredHolders returns holders that were not renewed within their time to live.
//
// Deprecated: Use Renewals.Expire.
func ExpiredHolders(v state.View, since, now state.LeaderTime) []*storagepb.HolderUse {
	return new(Renewals).Expire(v, since, now)
}
