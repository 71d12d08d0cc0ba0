package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// A failed move is repeated after movePauseFactor times its duration, or after minMovePause.
	minMovePause, movePauseFactor = time.Minute, 20
	// maxStrandedReports keeps heartbeats small.
	maxStrandedReports = 64
)

// failedMove is an attempt to copy a replica from a damaged engine to the current one.
type failedMove struct {
	cause   string
	retryAt time.Time
}

func isOutOfSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// emptyDamagedEngines takes the replicas out of damaged engines, one at a time, and deletes the
// engines that are left without machines.
func (s *storage) emptyDamagedEngines() (err error) {
	engines := s.engine.set
	if !engines.damagedLeft.Load() {
		return nil
	}
	for _, r := range s.intact() {
		err = errors.Join(err, r.backend.(*diskBackend).leaveDamagedEngine())
	}
	// An unmounted disk, or a deleted folder, would hide machines that are open.
	if missing := cmp.Or(s.folder.CheckFiles(0), s.checkReplicaFiles()); missing != nil {
		return errors.Join(err, missing)
	}
	return errors.Join(err, engines.deleteUnused())
}

// checkReplicaFiles returns an error if an open replica has lost its folder.
func (s *storage) checkReplicaFiles() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.replicas {
		err = cmp.Or(err, r.CheckFiles())
	}
	return err
}

// leaveDamagedEngine moves the replica to the current engine, if its own is damaged. If that fails,
// the replica is rebuilt. It stays and goes on serving if it is the last in-sync one, or if only
// the log was too short, which would end a rebuild too.
func (b *diskBackend) leaveDamagedEngine() error {
	r := b.r
	m := b.machine.Load()
	if m == nil || !b.engine.set.isInDamaged(b.dir(m.slot)) {
		return nil
	}
	// A blocked replica gets a snapshot by itself. A target is moved after its split or merge.
	state := r.s.node.State(r.info.Region)
	if state.ID != r.info.ID || state.Config.GetLineage().GetFilling() || r.blocked.Load() != nil || r.s.stopped.Err() != nil {
		return nil
	}
	if failed := m.failedMove.Load(); failed != nil && time.Now().Before(failed.retryAt) {
		return nil
	}
	r.s.storage.awaitRoomForCopy(r.s.stopped, b.snapshotBytes())
	var began time.Time
	err := b.withSpare(func(spare *openMachine) error {
		began = time.Now()
		return b.copyAndSwitch(spare)
	})
	switch {
	case r.ctx.Err() != nil, r.s.stopped.Err() != nil, r.blocked.Load() != nil:
		return nil
	case began.IsZero():
		return err
	case m != b.machine.Load():
		r.logger.Info("the replica has moved from the damaged storage engine to the new one")
		return err
	}
	cause := strings.ToValidUTF8(explainOverrun(err).Error(), "?")
	m.failedMove.Store(&failedMove{cause: cause, retryAt: time.Now().Add(max(minMovePause, movePauseFactor*time.Since(began)))})
	if errors.Is(err, sharedlog.ErrNotInLog) {
		return nil
	}
	// The error is not wrapped: after an ENOSPC, only a rebuild makes room.
	_ = r.failRead(fmt.Errorf("%w, and the rows can't be copied to a new one: %s", ErrEngineDamaged, cause))
	return nil
}

// reportEngine adds a replaced engine to report, and the last in-sync replicas that can't leave it.
func (s *storage) reportEngine(report *metasrvpb.ProgramReport, replicas []*replica) {
	if s.engine == nil {
		return
	}
	report.ReplacedEngine = s.engine.set.describeReplacement()
	var waiting string
	for _, r := range replicas {
		m := r.backend.(*diskBackend).machine.Load()
		if m == nil {
			continue
		}
		switch failed := m.failedMove.Load(); {
		case failed == nil:
		case r.hasInSyncPeer():
			waiting = fmt.Sprintf(". The replica of region %s is still in it: %s", r.info.Region, failed.cause)
		case len(report.GetStranded()) < maxStrandedReports:
			stranded := &metasrvpb.StrandedReplica{RegionId: uint64(r.info.Region), Cause: fmt.Sprintf("%.300s", failed.cause)}
			report.Stranded = append(report.Stranded, stranded)
		}
	}
	report.ReplacedEngine += waiting
}

// copyAndSwitch copies the state to the empty machine spare, which then replaces the replica's
// machine. Writes wait only for the last entries, one Sync and the header.
func (b *diskBackend) copyAndSwitch(spare *openMachine) error {
	r := b.r
	r.keepForReader(r, r.checkpointSeq.Load())
	defer r.forgetReader(r)
	cursor, err := b.copyRowsTo(spare)
	if err != nil {
		return err
	}
	apply := func(batch Batch) error { return spare.use(func() error { return spare.Apply(batch) }) }
	catchUp := func() error {
		last := r.applied().Seq
		if err := cursor.replay(r.s.stopped, r.log.Read, last, apply, r.newChecker(cursor.applied.Seq, last)); err != nil {
			return err
		}
		return source{replica: r}.checkRefusals(cursor.freeze())
	}
	if err := catchUp(); err != nil {
		return err
	}
	return r.withTurn(func() error {
		if err := cmp.Or(r.checkNotBlocked(), catchUp(), r.syncOutcomes()); err != nil {
			return err
		}
		if cursor.applied != r.applied() {
			return sharedlog.ErrNotInLog
		}
		header := r.current.Load().header()
		if err := b.syncAt(spare, header); err != nil {
			return err
		}
		if err := b.switchTo(spare, header, r.progress); err != nil { // the header may name either machine
			return r.fail(fmt.Errorf("switch to the new storage engine: %w", err))
		}
		return nil
	})
}

// copyRowsTo loads the current rows into spare, and returns their progress.
func (b *diskBackend) copyRowsTo(spare *openMachine) (progress, error) {
	v, err := b.view()
	if err != nil {
		return progress{}, err
	}
	defer v.close()
	if err := b.announceVersion(spare, b.r.versionOf(v.frozenProgress)); err != nil {
		return progress{}, err
	}
	err = v.copyRows(everyKey, func(rows []Row) error { return cmp.Or(b.r.s.stopped.Err(), b.loadRows(spare, rows)) })
	return progress{applied: v.applied, schema: v.schema, version: v.version, ids: writeids.Merge(v.ids)}, err
}

// deleteUnused deletes the damaged engines to which no folder of a machine belongs.
func (s *engineSet) deleteUnused() error {
	unused, err := s.findUnused()
	if err != nil {
		return err
	}
	for _, g := range unused {
		if err := s.remove(g); err != nil {
			return err
		}
		s.logger.Info("the damaged storage engine has no replicas left, and is deleted", "folder", g.name())
		if err := s.tidyFolders(); err != nil {
			return err
		}
	}
	return nil
}

// findUnused returns the damaged engines without machines. A damaged engine gets no new machines.
func (s *engineSet) findUnused() ([]*generation, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	unused := slices.Clone(s.all[:len(s.all)-1])
	replicas, err := os.ReadDir(s.dataDir) // unlike Glob, it returns errors
	if err != nil {
		return nil, err
	}
	for _, replica := range replicas {
		if !strings.HasPrefix(replica.Name(), "region-") {
			continue
		}
		for _, slot := range []slot{firstSlot, firstSlot.other()} {
			dir := filepath.Join(s.dataDir, replica.Name(), slot.dirName())
			if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
				continue
			}
			used, err := s.engineOf(dir)
			if err != nil {
				return nil, err
			}
			unused = slices.DeleteFunc(unused, func(g *generation) bool { return g == used })
		}
	}
	return unused, nil
}

// remove closes a damaged engine, and renames its folder to deletedEngineDir.
func (s *engineSet) remove(g *generation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = g.close(ErrEngineDamaged) // nothing depends on its files
	if err := os.RemoveAll(s.path(deletedEngineDir)); err != nil {
		return err
	}
	if err := os.Rename(s.path(g.name()), s.path(deletedEngineDir)); err != nil {
		return err
	}
	s.all = slices.DeleteFunc(s.all, func(other *generation) bool { return other == g })
	s.damagedLeft.Store(len(s.all) > 1)
	return datanode.SyncDir(s.dataDir)
}

// linkTarget returns the successor to which engineDir is a link, or "".
func (s *engineSet) linkTarget() string {
	target, _ := os.Readlink(s.path(engineDir))
	if !strings.HasPrefix(target, successorPrefix) {
		return ""
	}
	return target
}

// tidyFolders finishes the deletion of an engine. It makes engineDir a link to the oldest engine,
// because release 0.4.0 knows no other folder.
func (s *engineSet) tidyFolders() error {
	s.mu.RLock()
	oldest := s.all[0]
	s.mu.RUnlock()
	if oldest.number > 0 && s.linkTarget() != oldest.name() {
		_ = os.Remove(s.path(engineDir)) // Symlink fails if the old link stays
		if err := cmp.Or(os.Symlink(oldest.name(), s.path(engineDir)), datanode.SyncDir(s.dataDir)); err != nil {
			return err
		}
	}
	return os.RemoveAll(s.path(deletedEngineDir))
}
