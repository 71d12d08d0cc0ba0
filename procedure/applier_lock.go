package procedure

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// lockKeys returns the lock keys for the region, table or node that spec changes.
func lockKeys(spec *storagepb.ProcedureSpec) (keys []string) {
	switch {
	case spec.Repartition != nil:
		for _, id := range spec.Repartition.SourceRegionIds {
			keys = append(keys, regionLockKey(metasrv.RegionID(id)))
		}
		return keys
	case spec.RegionId != 0:
		return []string{regionLockKey(metasrv.RegionID(spec.RegionId))}
	case spec.TableId != 0:
		return []string{tableLockKey(metasrv.TableID(spec.TableId))}
	}
	return []string{nodeLockKey(metasrv.NodeID(spec.NodeId))}
}

func acquireLocks(tx state.Tx, r *storagepb.ProcedureRecord) error {
	for _, key := range lockKeys(r.Spec) {
		switch holderID := lockHolder(tx, key); {
		case holderID == 0:
			tx.Put(key, encodeID(r.Id))
		case holderID != r.Spec.ParentId || !mayUseParentLock(tx, r.Spec):
			return lockConflictError(tx, r.Spec, holderID)
		}
	}
	return nil
}

// mayUseParentLock reports whether spec may change a region that its parent has locked. A merge
// lends its lock to one migration at a time, until it has planned its targets.
func mayUseParentLock(v state.View, spec *storagepb.ProcedureSpec) bool {
	for r, err := range Running(v) {
		if err != nil || r.Id == spec.ParentId && r.Step != stepPrepare || r.Spec.ParentId == spec.ParentId && r.Spec.RegionId == spec.RegionId {
			return false
		}
	}
	return true
}

// lockConflictError returns the error reporting that spec needs a lock held by procedure holderID.
func lockConflictError(v state.View, spec *storagepb.ProcedureSpec, holderID uint64) error {
	what := "something else"
	if r, err := Get(v, holderID); err == nil {
		what = Describe(r.Spec)
	}
	return metasrv.ErrProcedureConflict.With("%s can't start, because procedure %d (%s) is changing the same region, node or table. Wait for its end, or cancel it: metactl procedure cancel %d",
		Describe(spec), holderID, what, holderID)
}

func releaseLocks(tx state.Tx, r *storagepb.ProcedureRecord) {
	for _, key := range lockKeys(r.Spec) {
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

// asCommandError converts err to a *metasrv.Error, which fails only the current command. An applier
// that returns any other error type stops the member.
func asCommandError(err error) error {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e
	}
	return metasrv.ErrInternal.With("%v", err)
}
