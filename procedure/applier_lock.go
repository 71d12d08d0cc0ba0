package procedure

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// locks returns the lock keys for the region, table or node that spec changes.
func locks(spec *storagepb.ProcedureSpec) []string {
	switch {
	case spec.RegionId != 0:
		return []string{regionLock(metasrv.RegionID(spec.RegionId))}
	case spec.TableId != 0:
		return []string{tableLock(metasrv.TableID(spec.TableId))}
	}
	return []string{nodeLock(metasrv.NodeID(spec.NodeId))}
}

func lock(tx state.Tx, r *storagepb.ProcedureRecord) error {
	for _, key := range locks(r.Spec) {
		if other := lockHolder(tx, key); other != 0 {
			return conflict(tx, r.Spec, other)
		}
		tx.Put(key, encodeID(r.Id))
	}
	return nil
}

// conflict returns the error reporting that spec needs a lock held by procedure holderID.
func conflict(v state.View, wanted *storagepb.ProcedureSpec, other uint64) error {
	what := "something else"
	if r, err := Get(v, other); err == nil {
		what = Describe(r.Spec)
	}
	return metasrv.ErrProcedureConflict.With("%s can't start, because procedure %d (%s) is changing the same region, node or table. Wait for its end, or cancel it: metactl procedure cancel %d",
		Describe(wanted), other, what, other)
}

func unlock(tx state.Tx, r *storagepb.ProcedureRecord) {
	for _, key := range locks(r.Spec) {
		if lockHolder(tx, key) == r.Id {
			tx.Delete(key)
		}
	}
}

// ignoreNotFound returns nil if err is ErrNodeNotFound or ErrTableNotFound, and err otherwise.
func ignoreNotFound(err error) error {
	if errors.Is(err, metasrv.ErrNodeNotFound) || errors.Is(err, metasrv.ErrTableNotFound) {
		return nil
	}
	return err
}

// asCommandError converts err to a *metasrv.Error, so that it fails only the command. Other error
// types are fatal to the member.
func asCommandError(err error) error {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e
	}
	return metasrv.ErrInternal.With("%v", err)
}
