package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/dirsize"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// replicaDirFormat has the table, the number of the region, and the replica.
	replicaDirFormat = replicaPrefix + "%d-%d-%d"
	// idleSizeInterval is how often the size of a replica without new entries is measured.
	idleSizeInterval = 30 * time.Second
	// sizesPerSecond limits the measurements of replicas with new entries.
	sizesPerSecond = 50
)

// folderStore is the Store of a Node. Each replica has a folder, in which recordFile is written
// last.
type folderStore[R Replica] struct {
	*Folder
	open  func(ReplicaInfo) (R, error)
	units *client.UnitCounter
	// shared is the result of a SharedOpener, or nil.
	shared io.Closer
	// manager is nil while the first replicas are opened.
	manager atomic.Pointer[Manager]

	mu       sync.RWMutex
	replicas map[metasrv.RegionID]*storedReplica[R]
}

type storedReplica[R Replica] struct {
	// state has no LogEnd. replica is valid unless state has a Damage.
	state   atomic.Pointer[ReplicaState]
	replica R
	// reported is the first error of ReplicaInfo.ReportDamage.
	reported atomic.Pointer[error]
	units    *client.ReplicaCounter
	size     atomic.Uint64
	// lacksChecksum is true while the recordFile is from an earlier release.
	lacksChecksum atomic.Bool
	// measureSizes owns measuredAt and measuredEnd.
	measuredAt  time.Time
	measuredEnd Position
}

// isOpen reports whether r.replica is valid. It may have reported damage.
func (r *storedReplica[R]) isOpen() bool { return r.state.Load().Damage == nil }

// damage returns why r is not served, or nil.
func (r *storedReplica[R]) damage() error {
	if reported := r.reported.Load(); reported != nil && r.isOpen() {
		return *reported
	}
	return r.state.Load().Damage
}

func openFolderStore[R Replica](cfg Config, shared SharedOpener, open func(ReplicaInfo) (R, error)) (*folderStore[R], error) {
	folder, err := OpenFolder(cfg.Dir, cfg.ID, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s := &folderStore[R]{Folder: folder, open: open, units: cfg.Units, replicas: map[metasrv.RegionID]*storedReplica[R]{}}
	if shared != nil {
		folder.markSharedLog()
		if s.shared, err = shared(folder); err != nil {
			return nil, errors.Join(err, folder.Close())
		}
	}
	entries, err := os.ReadDir(s.path)
	for _, entry := range entries {
		err = errors.Join(err, s.load(entry.Name()))
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// ReplicaDir returns the ReplicaInfo.Dir of a Node's replica.
func (f *Folder) ReplicaDir(region metasrv.RegionID, replica metasrv.ReplicaID) string {
	return filepath.Join(f.path, fmt.Sprintf(replicaDirFormat, region.Table(), region.Number(), replica))
}

func (s *folderStore[R]) dir(state ReplicaState) string { return s.ReplicaDir(state.Region, state.ID) }

// load opens the replica in the folder name, and ignores other files.
func (s *folderStore[R]) load(name string) error {
	var table, number, id uint64
	_, _ = fmt.Sscanf(name, replicaDirFormat, &table, &number, &id) // the name is compared below
	state := ReplicaState{Region: metasrv.NewRegionID(metasrv.TableID(table), uint32(number)), ID: metasrv.ReplicaID(id)}
	switch dir := filepath.Join(s.path, name); {
	case dir == s.dir(state)+tempSuffix:
		return os.RemoveAll(dir)
	case dir != s.dir(state):
		return nil
	case s.get(state.Region) != nil:
		return fmt.Errorf("data folder %s has two replicas of region %s: "+
			"copy the whole data folder, and then move away the one that metactl region get doesn't name",
			s.path, state.Region)
	}
	s.loadReplica(state)
	return nil
}

// Reopen implements Reopener.
func (s *folderStore[R]) Reopen(_ context.Context, region metasrv.RegionID) {
	r := s.get(region)
	if !errors.Is(r.damage(), ErrDiskNotWritable) {
		return
	}
	if closer, ok := Replica(r.replica).(io.Closer); ok && r.isOpen() {
		_ = closer.Close() // it has failed before
	}
	s.loadReplica(ReplicaState{Region: region, ID: r.state.Load().ID})
}

// loadReplica adds the replica with the ids in state, with a Damage if it can't be opened.
func (s *folderStore[R]) loadReplica(state ReplicaState) {
	record, hasChecksum, err := readRecord(s.dir(state), state.Region)
	r := &storedReplica[R]{}
	if err == nil {
		r.lacksChecksum.Store(!hasChecksum)
		state.Table, state.Assignment = record.GetTable(), Assignment{
			Role: record.GetRole(), Demoted: record.GetDemoted(), Epoch: record.GetLeaderEpoch(),
			ConfVersion: record.GetConfig().GetConfVersion(), Config: record.GetConfig(),
		}
		err = s.openReplica(r, state, false)
	}
	if err != nil {
		state.Damage = fmt.Errorf("region %s in %s: %w", state.Region, s.dir(state), errors.Join(err, s.LastDiskError()))
		s.logger.Error("replica can't be opened, and is not served", "region_id", state.Region, "replica_id", state.ID, "error", state.Damage)
	}
	s.add(r, state)
}

func (s *folderStore[R]) openReplica(r *storedReplica[R], state ReplicaState, create bool) (err error) {
	r.units = s.units.Replica(state.Region, state.ID)
	r.replica, err = s.open(ReplicaInfo{
		Region: state.Region, ID: state.ID, Table: state.Table, Dir: s.dir(state), New: create, HasRole: !state.isFilling(), Units: r.units,
		onDamage: new(func(cause error) { s.reportDamage(r, state, cause) }),
	})
	return err
}

// reportDamage implements ReplicaInfo.ReportDamage.
func (s *folderStore[R]) reportDamage(r *storedReplica[R], state ReplicaState, cause error) {
	// The cause is not wrapped: whatever it is, a caller should retry at the next region leader.
	damage := fmt.Errorf("region %s in %s: %s", state.Region, s.dir(state), fmt.Sprint(cause))
	if isOutOfSpace(cause) {
		damage = fmt.Errorf("%w: %w", ErrDiskNotWritable, damage)
	}
	if !r.reported.CompareAndSwap(nil, &damage) {
		return
	}
	s.logger.Error("replica is damaged, and is not served", "region_id", state.Region, "replica_id", state.ID, "error", damage)
	if m := s.manager.Load(); m != nil {
		m.spawn(func() {
			if m.Refresh(state.Region); isOutOfSpace(cause) {
				m.reopenWithSpace(state.Region)
			}
		})
	}
}

func (s *folderStore[R]) add(r *storedReplica[R], state ReplicaState) {
	r.state.Store(&state)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas[state.Region] = r
}

func (s *folderStore[R]) get(region metasrv.RegionID) *storedReplica[R] {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.replicas[region]
}

// use calls fn with the local replica of the route's region. Damage during the call fails it.
func (s *folderStore[R]) use(route *Route, fn func(*storedReplica[R]) error) error {
	region := metasrv.RegionID(route.GetRegionId())
	if r := s.get(region); r != nil && r.damage() == nil {
		err := fn(r)
		return cmp.Or(r.damage(), err)
	}
	return ReplicaState{Region: region}.invalidRoute("the replica is not on this datanode")
}

// write calls store, and counts its load. Filling a learner is not load.
func (s *folderStore[R]) write(route *Route, store func(R) (int, error)) error {
	return s.use(route, func(r *storedReplica[R]) error {
		bytes, err := store(r.replica)
		if err == nil && bytes > 0 && r.state.Load().Role != learnerRole {
			r.units.Wrote(bytes)
		}
		return s.probeAfter(err)
	})
}

// CheckFiles implements DiskChecker.
func (s *folderStore[R]) CheckFiles(region metasrv.RegionID) error {
	r := s.get(region)
	if s.shared == nil || r == nil { // a shared log checks the folder once for each sync
		if err := s.Folder.CheckFiles(region); err != nil || r == nil {
			return err
		}
	}
	if own, ok := Replica(r.replica).(interface{ CheckFiles() error }); ok {
		return own.CheckFiles()
	}
	return CheckFileExists(filepath.Join(s.dir(*r.state.Load()), recordFile))
}

// probeAfter probes the disk if err is not nil, and returns err.
func (s *folderStore[R]) probeAfter(err error) error {
	if err != nil {
		_ = s.ProbeDisk() // the Manager reads LastDiskError
	}
	return err
}

func (s *folderStore[R]) Regions() []metasrv.RegionID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.replicas))
}

func (s *folderStore[R]) State(region metasrv.RegionID) (ReplicaState, bool) {
	r := s.get(region)
	if r == nil {
		return ReplicaState{}, false
	}
	state := *r.state.Load()
	if state.Damage == nil {
		state.LogEnd = r.replica.LogEnd()
	}
	state.Damage = r.damage()
	return state, true
}

func (s *folderStore[R]) FillStat(stat *metasrvpb.RegionStat) {
	if r := s.get(metasrv.RegionID(stat.GetRegionId())); r != nil {
		stat.ApproximateSize = r.size.Load()
	}
}

func (s *folderStore[R]) Create(_ context.Context, state ReplicaState) error {
	r, err := &storedReplica[R]{}, os.Mkdir(s.dir(state), 0o750)
	if err == nil {
		err = s.openReplica(r, state, true)
	}
	if err == nil {
		if err = errors.Join(s.save(r, state), SyncDir(s.path)); err == nil {
			s.add(r, state)
			return nil
		}
		err = errors.Join(err, r.replica.Drop())
	}
	return s.probeAfter(errors.Join(err, os.RemoveAll(s.dir(state))))
}

func (s *folderStore[R]) save(r *storedReplica[R], state ReplicaState) error {
	if err := writeRecord(s.dir(state), state); err != nil {
		return err
	}
	r.lacksChecksum.Store(false)
	return nil
}

func (s *folderStore[R]) Assign(_ context.Context, region metasrv.RegionID, a Assignment) error {
	r := s.get(region)
	state := *r.state.Load()
	state.Assignment = a
	if err := s.save(r, state); err != nil {
		return s.probeAfter(err)
	}
	r.state.Store(&state)
	return nil
}

func (s *folderStore[R]) Drop(_ context.Context, state ReplicaState) error {
	if r := s.get(state.Region); r.isOpen() {
		if err := r.replica.Drop(); err != nil {
			return err
		}
	}
	dir := s.dir(state)
	if err := os.Rename(dir, dir+tempSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.mu.Lock()
	delete(s.replicas, state.Region)
	s.mu.Unlock()
	return errors.Join(SyncDir(s.path), os.RemoveAll(dir+tempSuffix))
}

func (s *folderStore[R]) CatchUp(ctx context.Context, f *Follower) (ack *Ack, err error) {
	err = s.use(&Route{RegionId: uint64(f.l.region.id)}, func(r *storedReplica[R]) error {
		ack, err = r.replica.CatchUp(ctx, f)
		return err
	})
	return ack, err
}

// StartHash implements HashStore.
func (s *folderStore[R]) StartHash(ctx context.Context, route *Route) (seq uint64, err error) {
	err = s.use(route, func(r *storedReplica[R]) error {
		seq, err = Replica(r.replica).(Verifier).StartHash(ctx, route)
		return err
	})
	return seq, err
}

// LastHash implements HashStore.
func (s *folderStore[R]) LastHash(region metasrv.RegionID) StateHash {
	if r, ok := s.intactReplica(region).(Verifier); ok {
		return r.LastHash()
	}
	return StateHash{}
}

// measureSizes keeps the sizes of the replicas current until ctx is done. It is too slow for
// heartbeats. metasrv follows the progress of a learner by its size.
func (s *folderStore[R]) measureSizes(ctx context.Context) {
	for {
		regions := s.Regions()
		busyInterval := time.Duration(len(regions)) * time.Second / sizesPerSecond
		for _, region := range regions {
			r := s.get(region)
			state, ok := s.State(region)
			if !ok || r == nil {
				continue
			}
			age, grows := time.Since(r.measuredAt), state.LogEnd != r.measuredEnd || state.isFilling()
			if grows && age >= busyInterval || state.Role == learnerRole && !state.isFilling() || age > max(idleSizeInterval, busyInterval) {
				r.measuredAt, r.measuredEnd = time.Now(), state.LogEnd
				r.size.Store(dirsize.Of(s.dir(state)) + s.sizeOutsideFolder(region))
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

func (s *folderStore[R]) sizeOutsideFolder(region metasrv.RegionID) uint64 {
	if r, ok := s.intactReplica(region).(interface{ Size() uint64 }); ok {
		return r.Size()
	}
	return 0
}

func (s *folderStore[R]) close() (err error) {
	for _, r := range s.replicas {
		if closer, ok := Replica(r.replica).(io.Closer); ok && r.isOpen() {
			err = errors.Join(err, closer.Close())
		}
	}
	if s.shared != nil {
		err = errors.Join(err, s.shared.Close())
	}
	return errors.Join(err, s.Close())
}
