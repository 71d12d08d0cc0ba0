package lock

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// expireHolders removes the holders (lock sessions) listed in cmd, unless they were renewed or
// their TTL has not elapsed. TTLs are measured in leader time, which pauses while there is no
// metasrv leader, so no holder expires early. Renewals.Expire adds the grace period after a leader
// change.
func expireHolders(tx state.Tx, cmd *storagepb.ExpireHolders) (*storagepb.ExpireHoldersResult, error) {
	gone, order := make(map[uint64]bool, len(cmd.Holders)), make([]uint64, 0, len(cmd.Holders))
	for _, use := range cmd.Holders {
		record, err := Holder(tx, use.Holder)
		if err != nil || gone[use.Holder] || record.RenewedAtMs != use.RenewedAtMs || !isExpired(record, tx.Now()) {
			continue
		}
		gone[use.Holder] = true
		order = append(order, use.Holder)
	}
	if len(order) == 0 {
		return &storagepb.ExpireHoldersResult{}, nil
	}
	return &storagepb.ExpireHoldersResult{Expired: uint64(len(order))}, removeHolders(tx, gone, order)
}

func isExpired(record *storagepb.HolderRecord, now state.LeaderTime) bool {
	return uint64(now) > record.RenewedAtMs+record.TtlMs
}
