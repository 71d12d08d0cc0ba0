package lock

import (
	"maps"
	"sync"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Renewals decides which holders (lock sessions) expire during one metasrv leader's term. It also
// tracks renewals that could not be written to the raft log, for example because a disk was full.
// The zero value is ready to use, and safe for concurrent use.
//
// These in-memory renewals are lost on a leader change. The loss is safe, because a new leader
// waits a full TTL before it expires any holder.
type Renewals struct {
	mu sync.Mutex
	// unloggedRenewals maps each holder to the time of its latest renewal that could not be written
	// to the raft log.
	unloggedRenewals map[uint64]state.LeaderTime
	// expiring maps each holder with an in-flight ExpireHolders command to the renewal time
	// (RenewedAtMs) in that command.
	expiring map[uint64]uint64
}

// RenewInMemory renews holder in memory, after its renewal could not be written to the raft log.
// now must not precede the arrival of the request. RenewInMemory does nothing and returns false if
// a command to expire holder may be in flight.
//
// After a true result, the caller must start a read barrier before acknowledging the renewal. The
// barrier confirms that this member still leads, and its view shows whether the holder still
// exists.
func (r *Renewals) RenewInMemory(v state.View, holder uint64, now state.LeaderTime) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if renewed, is := r.expiring[holder]; is {
		if record, err := Holder(v, holder); err == nil && record.RenewedAtMs == renewed {
			return false
		}
	}
	if r.unloggedRenewals == nil {
		r.unloggedRenewals = map[uint64]state.LeaderTime{}
	}
	r.unloggedRenewals[holder] = max(now, r.unloggedRenewals[holder])
	return true
}

// Expire returns up to maxExpiriesPerCommand holders that were not renewed within their TTL. The
// caller must propose an ExpireHolders command for them.
//
// since is the leader time at which the current metasrv leader took over. TTLs restart at that
// time, because clients could not renew while there was no leader.
func (r *Renewals) Expire(v state.View, since, now state.LeaderTime) []*storagepb.HolderUse {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pruneLocked(v, now)
	var uses []*storagepb.HolderUse
	for holder, record := range Holders(v) {
		if !isExpired(record, now) || uint64(now) <= uint64(max(since, r.unloggedRenewals[holder]))+record.TtlMs {
			continue
		}
		uses = append(uses, &storagepb.HolderUse{Holder: holder, RenewedAtMs: record.RenewedAtMs})
		if r.expiring == nil {
			r.expiring = map[uint64]uint64{}
		}
		r.expiring[holder] = record.RenewedAtMs
		if len(uses) == maxExpiriesPerCommand {
			break
		}
	}
	return uses
}

// pruneLocked drops the in-memory renewals that are older than their holder's TTL. It also drops
// the entries of r.expiring whose holder was renewed or removed. r.mu must be held.
func (r *Renewals) pruneLocked(v state.View, now state.LeaderTime) {
	maps.DeleteFunc(r.unloggedRenewals, func(holder uint64, at state.LeaderTime) bool {
		record, err := Holder(v, holder)
		return err != nil || uint64(now) > uint64(at)+record.TtlMs
	})
	maps.DeleteFunc(r.expiring, func(holder, renewed uint64) bool {
		record, err := Holder(v, holder)
		return err != nil || record.RenewedAtMs != renewed
	})
}
