package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	logDir      = "log"
	engineDir   = "engine"
	journalFile = "outcomes"
	// maxSegmentBytes is the size of a segment of a large log.
	maxSegmentBytes = 16 << 20
	// The file of the outcomes is rewritten after maxJournalGrowth, or this fraction of the disk.
	maxJournalGrowth, journalGrowthsPerDisk = 8 << 20, 256
	// maintenanceInterval is the pause between two rounds of each background job.
	maintenanceInterval = time.Second
)

// storage has what the replicas of a node share: the log, its outcomes, and the engine if
// there is one.
type storage struct {
	folder  *datanode.Folder
	logs    *sharedlog.Store
	journal *outcomes.Journal
	engine  *sharedEngine
	logger  *slog.Logger
	// diskUsage measures the folder's file system.
	diskUsage func() datanode.DiskUsage
	budget    *logBudget
	// dataVersion is the highest one that a replica has stored.
	dataVersion atomic.Uint64
	// preparedBytes is the size of the snapshots in the logs of targets, up to preparedLimit.
	preparedBytes atomic.Int64
	preparedLimit int64
	// orphansMu is held to drop orphans, and for reading to open a replica, which may reuse their
	// ids.
	orphansMu sync.RWMutex

	mu       sync.Mutex
	replicas map[sharedlog.ID]*replica
}

// openStorage opens the shared files.
func (s *service) openStorage(folder *datanode.Folder, cfg Config) (*storage, error) {
	disk := int64(cmp.Or(s.diskUsage(folder).Total, math.MaxInt64))
	budget := newLogBudget(cfg, disk)
	logs, err := sharedlog.Open(sharedlog.Config{
		Dir: filepath.Join(folder.Path(), logDir), SegmentBytes: min(maxSegmentBytes, budget.engine.logBytes/4),
		Logger: s.logger,
		OnSync: func(bytes int, took time.Duration) error {
			s.metrics.observeSync(bytes, took)
			if s.afterSync != nil {
				s.afterSync()
			}
			return folder.CheckFiles(0)
		},
	})
	if err != nil {
		return nil, err
	}
	s.metrics.damagedFiles.Add(float64(logs.Findings()))
	st := &storage{folder: folder, logs: logs, logger: s.logger, budget: budget, replicas: map[sharedlog.ID]*replica{}}
	st.diskUsage = func() datanode.DiskUsage { return s.diskUsage(folder) }
	budget.engine.markedAt = -logs.LiveBytes()
	budget.limit.Store(budget.maxBytes)
	st.preparedLimit = min(maxPreparedLimit, disk/preparedLimitsPerDisk, budget.maxBytes/4)
	st.journal, err = outcomes.Open(outcomes.Config{
		Path: filepath.Join(folder.Path(), journalFile), MinRewriteBytes: min(maxJournalGrowth, disk/journalGrowthsPerDisk), Exists: logs.Has, Logger: s.logger,
	})
	if err == nil && s.openEngine != nil {
		st.engine, err = openSharedEngine(folder.Path(), s)
	}
	if err != nil {
		return nil, errors.Join(err, logs.Close())
	}
	st.journal.AddBuild(s.build.name)
	_ = st.maintainJournal() // it is repeated, and a full disk must not end the start
	return st, nil
}

func (s *storage) maintainJournal() error {
	if err := s.folder.CheckFiles(0); err != nil { // an unmounted disk gets no new file
		return err
	}
	return s.journal.Maintain()
}

// noteDataVersion must precede the storing of an entry or a snapshot with the given version.
func (s *storage) noteDataVersion(version uint32) error {
	if uint64(version) <= s.dataVersion.Load() {
		return nil
	}
	if version > 1 {
		if err := s.folder.RequireDataVersions(); err != nil {
			return err
		}
	}
	raise(&s.dataVersion, uint64(version))
	return nil
}

// Close closes the shared files, after all replicas.
func (s *storage) Close() error {
	s.journal.Close()
	if s.engine == nil {
		return s.logs.Close()
	}
	return errors.Join(closeIfCloser(s.engine.Engine), s.logs.Close())
}

func closeIfCloser[T any](v T) error {
	if closer, ok := any(v).(io.Closer); ok {
		return closer.Close()
	}
	return nil
}

// createLog returns the log of a new replica. It first deletes an orphan with the same id.
func (s *storage) createLog(id sharedlog.ID) (*sharedlog.Log, error) {
	if s.engine != nil && slices.Contains(s.logs.Unclaimed(), id) {
		if err := s.engine.dropReplicas([]sharedlog.ID{id}); err != nil {
			return nil, err
		}
	}
	return s.logs.Create(id, datanode.Position{})
}

func (s *storage) add(r *replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas[r.id()] = r
	r.log.SetClaimed(true)
}

func (s *storage) remove(r *replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replicas[r.id()] == r {
		delete(s.replicas, r.id())
		r.log.SetClaimed(false)
	}
}

func (s *storage) replicaCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.replicas)
}

// intact returns the open replicas without damage.
func (s *storage) intact() []*replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.replicas)), func(r *replica) bool { return r.ctx.Err() != nil })
}

// maintain runs the background jobs until ctx is done. Each has a goroutine, because an engine may
// wait for the disk space that another job frees.
func (s *storage) maintain(ctx context.Context, work *sync.WaitGroup) {
	upkeep := func() error {
		for _, r := range s.intact() {
			r.runUpkeep(work)
		}
		return nil
	}
	jobs := map[string]func() error{"upkeep": upkeep, "delete dropped replicas": s.dropOrphans, "record outcomes": s.maintainJournal}
	if s.engine != nil {
		jobs["watch the free space"] = s.watchSpace
		jobs["replace a damaged engine"] = s.engine.set.replaceIfDamaged
		jobs["empty damaged engines"] = s.emptyDamagedEngines
	} else {
		work.Go(func() { s.shrinkStates(ctx) })
	}
	awaitInterval := func() bool { return sleep.For(ctx, maintenanceInterval) }
	for name, job := range jobs {
		work.Go(func() { s.repeat(name, awaitInterval, job) })
	}
	s.updateLogLimit(s.logs.Usage(), 0)
	work.Go(func() { s.repeat("shorten the log", func() bool { return s.awaitLogRound(ctx) }, s.shortenLog) })
}

// repeat runs job each time that await returns true.
func (s *storage) repeat(name string, await func() bool, job func() error) {
	for failing := false; await(); {
		err := job()
		if err != nil {
			_ = s.folder.ProbeDisk() // on a full disk, that frees the reserve
		}
		if err != nil && !failing {
			s.logger.Error("a background job has failed, and is repeated", "job", name, "error", err)
		}
		failing = err != nil
	}
}

func (s *storage) compactLog() error {
	damaged, err := s.logs.Compact()
	for _, r := range s.intact() {
		if d, ok := damaged[r.id()]; ok {
			err = errors.Join(err, r.repairLog(d.Seq, d.Err))
		}
	}
	return err
}

// dropOrphans deletes the machines and logs of replicas whose folders are gone. The log goes last,
// so that a restart finishes the work.
func (s *storage) dropOrphans() error {
	if len(s.orphans()) == 0 {
		return nil
	}
	s.orphansMu.Lock()
	defer s.orphansMu.Unlock()
	orphans := s.orphans()
	if err := s.folder.CheckFiles(0); err != nil { // an unmounted disk has no folders either
		return err
	}
	if s.engine != nil {
		if err := s.engine.dropReplicas(orphans); err != nil {
			return err
		}
	}
	for _, id := range orphans {
		s.logs.Remove(id)
	}
	return nil
}

func (s *storage) orphans() []sharedlog.ID {
	return slices.DeleteFunc(s.logs.Unclaimed(), func(id sharedlog.ID) bool {
		_, err := os.Lstat(s.folder.ReplicaDir(id.Region, id.Replica))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// watchSpace frees the reserve for an engine that has filled the disk in the background.
func (s *storage) watchSpace() error {
	const minFreeBytes = 1 << 20
	if disk := s.diskUsage(); disk.Total > 0 && disk.Free < minFreeBytes {
		_ = s.folder.ProbeDisk() // the Node reports its error
	}
	return nil
}
