package lock

import (
	"maps"
	"sync"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Renewals decides which holders expire in one term of a metasrv leader. It also remembers the
// renewals that the log has refused, for example because a disk was full. The zero value is ready
// to use, and safe for concurrent use.
//
// A later metasrv leader doesn't know these renewals. It doesn't need them, because it waits a full
// time to live before it expires a holder.
type Renewals struct {
	mu sync.Mutex
	// refused has the latest refused renewal of each holder.
	refused map[uint64]state.LeaderTime
	// expiring has the holders that commands are about to remove. The value is the renewal that the
	// command names.
	expiring map[uint64]uint64
}

// Refused records a renewal that the log has refused. now must not be before the renewal arrived.
// Refused returns false if the renewal doesn't count, because a command may be about to remove the
// holder.
//
// If Refused returns true, the caller still needs a barrier that begins after the call. The barrier
// proves that no later metasrv leader had taken over. Its view shows whether the holder was already
// removed.
func (r *Renewals) Refused(v state.View, holder uint64, now state.LeaderTime) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if renewed, is := r.expiring[holder]; is {
		if record, err := Holder(v, holder); err == nil && record.RenewedAtMs == renewed {
			return false
		}
	}
	if r.refused == nil {
		r.refused = map[uint64]state.LeaderTime{}
	}
	r.refused[holder] = max(now, r.refused[holder])
	return true
}

// Expire returns holders that were not renewed within their time to live. It returns at most as
// many as one command can remove. The caller must propose the command.
//
// since is the leader time at which the current metasrv leader took over. Silence before that
// doesn't count, because there was no metasrv leader that could receive renewals.
func (r *Renewals) Expire(v state.View, since, now state.LeaderTime) []*storagepb.HolderUse {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget(v, now)
	var uses []*storagepb.HolderUse
	for holder, record := range Holders(v) {
		if !isExpired(record, now) || uint64(now) <= uint64(max(since, r.refused[holder]))+record.TtlMs {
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

// forget removes refused renewals that are too old to count. It also removes a holder from
// r.expiring if the command to remove it can't succeed any more. r.mu is held.
func (r *Renewals) forget(v state.View, now state.LeaderTime) {
	maps.DeleteFunc(r.refused, func(holder uint64, at state.LeaderTime) bool {
		record, err := Holder(v, holder)
		return err != nil || uint64(now) > uint64(at)+record.TtlMs
	})
	maps.DeleteFunc(r.expiring, func(holder, renewed uint64) bool {
		record, err := Holder(v, holder)
		return err != nil || record.RenewedAtMs != renewed
	})
}
