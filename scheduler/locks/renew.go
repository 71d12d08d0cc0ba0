package locks

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Renew renews a holder in memory, after the replicated renewal has failed with the error refusal.
// It does so only while the log refuses the writes of clients. Holders still expire then, and a
// live holder must not lose its locks. Renew returns the holder and the state that has it. In all
// other cases it returns refusal.
func (l *Loop) Renew(
	ctx context.Context, barrier state.Barrier, holder uint64, refusal error,
) (state.View, *storagepb.HolderRecord, error) {
	if !refusesWrites(refusal) || !l.Renewals.Refused(l.View(), holder, l.Now()) {
		return nil, nil, refusal
	}
	view, err := barrier.Barrier(ctx)
	if err != nil {
		return nil, nil, err
	}
	record, err := lock.Holder(view, holder)
	return view, record, err
}

// refusesWrites reports whether err means that the log refuses writes, while reads still work.
func refusesWrites(err error) bool {
	return errors.Is(err, metasrv.ErrDiskFull) || errors.Is(err, metasrv.ErrOverloaded) || errors.Is(err, metasrv.ErrStatesDiffer)
}
