package locks

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Renew renews a lock holder (a session) in memory, after proposing the renewal failed with
// proposeErr. This keeps live holders from expiring while the raft log rejects client writes. Renew
// returns the current state and the holder's record, or proposeErr if the fallback doesn't apply.
func (l *Loop) Renew(
	ctx context.Context, barrier state.Barrier, holder uint64, proposeErr error,
) (state.View, *storagepb.HolderRecord, error) {
	if !isWriteRejection(proposeErr) || !l.Renewals.RenewInMemory(l.View(), holder, l.Now()) {
		return nil, nil, proposeErr
	}
	view, err := barrier.Barrier(ctx)
	if err != nil {
		return nil, nil, err
	}
	record, err := lock.Holder(view, holder)
	return view, record, err
}

// isWriteRejection reports whether err means that the raft log rejects writes, while reads still
// work.
func isWriteRejection(err error) bool {
	return errors.Is(err, metasrv.ErrDiskFull) || errors.Is(err, metasrv.ErrOverloaded) || errors.Is(err, metasrv.ErrStatesDiffer)
}
