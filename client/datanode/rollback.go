package datanode

import (
	"context"
	"fmt"
	"os"

	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RollbackStore is a Store that can save writes before they are removed from a replica. They may
// have been acknowledged, if a region leader has gone on from an old disk image. A Store without
// this method loses them.
type RollbackStore interface {
	// SaveRollback durably saves at least the entries after the given position, outside the
	// replica. It may be repeated, and never runs beside a write. See Folder.WriteRollback.
	SaveRollback(ctx context.Context, state ReplicaState, after Position) error
}

// RollbackReplica is a Replica that saves writes by itself, for the reason that RollbackStore
// gives. For other replicas, the Node copies the whole folder.
type RollbackReplica interface {
	// SaveRollback writes at least the entries after the given position into the folder dir. If the
	// log lacks that position, earlier entries may differ too, so it should save them all. The Node
	// syncs the files.
	SaveRollback(ctx context.Context, after Position, dir string) error
}

func (m *Manager) savesRollbacks() bool {
	_, ok := m.cfg.Store.(RollbackStore)
	return ok
}

// saveRollback saves the entries that one of the forks has left behind. g.storage is held.
func (g *region) saveRollback(state ReplicaState, forks []*metasrvpb.Fork) error {
	after := Position(leader.SaveAfter(leader.Position(state.LogEnd), g.followed, forks))
	store, ok := g.m.cfg.Store.(RollbackStore)
	if !ok || after == state.LogEnd || state.Damage != nil {
		return nil
	}
	// With the timeout of a request, a large copy would start over for ever.
	if err := store.SaveRollback(g.m.ctx, state, after); err != nil {
		return fmt.Errorf("region %s: save the writes that its leader lacks: %w", g.id, err)
	}
	return nil
}

// SaveRollback implements RollbackStore.
func (s *folderStore[R]) SaveRollback(ctx context.Context, state ReplicaState, after Position) error {
	return s.WriteRollback(state, after, func(dir string) error {
		if r, ok := Replica(s.get(state.Region).replica).(RollbackReplica); ok {
			return r.SaveRollback(ctx, after, dir)
		}
		if err := s.CheckRoomForCopy(dirsize.Of(s.dir(state))); err != nil {
			return err
		}
		return os.CopyFS(dir, os.DirFS(s.dir(state)))
	})
}
