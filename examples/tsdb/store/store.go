package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Config configures a store. Folder and NodeID are required.
type Config struct {
	// Folder is the path of the data folder. It is created if it doesn't exist.
	Folder string
	// NodeID is the node that owns the folder. The owner of a folder never changes.
	NodeID metasrv.NodeID
	// MaxOpen is the maximum number of idle replicas whose files stay open. The default depends on
	// the file descriptor limit, and is at most 1,024.
	MaxOpen int
	// SpoolBytes limits the total size of query results spilled to disk for slow clients. The
	// default is 1 GiB. Spills never use more than a quarter of the free disk space.
	SpoolBytes int64
	// Units, if not nil, counts each replica's read, write and CPU load in capacity units.
	Units *client.UnitCounter
	// Processor, if not nil, throttles the CPU use of writes and queries.
	Processor *processor.Processor
	// Logger may be nil.
	Logger *slog.Logger
}

// Store manages the replicas of one node. Its methods are safe for concurrent use.
type Store struct {
	folder    *folder
	logger    *slog.Logger
	openFiles *openFileLRU
	chunks    chunkCache
	// units is never nil. processor may be nil.
	units     *client.UnitCounter
	processor *processor.Processor
	// bufferedBytes and spooledBytes are the total size of query results held in memory and in
	// temporary files. maxSpoolBytes limits spooledBytes.
	bufferedBytes, spooledBytes atomic.Int64
	maxSpoolBytes               int64
	// blockedQueries counts the queries that are blocked on slow clients.
	blockedQueries atomic.Int64
	// background tracks addChecksumsLoop, and the dropped replicas whose queries go on. They end
	// when closed is done.
	background sync.WaitGroup
	closed     context.Context
	markClosed context.CancelFunc

	mu       sync.Mutex
	replicas map[metasrv.RegionID]*Replica
	// busyRegions is the set of regions whose file is being created, replaced or deleted.
	busyRegions map[metasrv.RegionID]bool
}

// Open locks the data folder and loads its replicas. It returns ErrLocked if another process uses
// the folder. It returns ErrDiskNotWritable if the disk refuses writes, unless it is just full.
// Damaged replicas don't fail Open; they are logged and still listed by Replicas.
func Open(ctx context.Context, c Config) (*Store, error) {
	if c.NodeID == 0 {
		return nil, errors.New("store: node id is 0")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	f, err := datanode.OpenFolder(c.Folder, c.NodeID, c.Logger)
	if err != nil {
		return nil, err
	}
	s := &Store{
		folder: &folder{f}, logger: c.Logger, openFiles: newOpenFileLRU(cmp.Or(c.MaxOpen, defaultMaxOpen())),
		replicas: map[metasrv.RegionID]*Replica{}, busyRegions: map[metasrv.RegionID]bool{},
		units: cmp.Or(c.Units, &client.UnitCounter{}), processor: c.Processor,
		maxSpoolBytes: cmp.Or(c.SpoolBytes, defaultSpoolBytes),
	}
	s.closed, s.markClosed = context.WithCancel(context.Background())
	if err := s.load(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.background.Go(s.addChecksumsLoop)
	return s, nil
}

func (s *Store) load(ctx context.Context) error {
	if err := s.folder.removeTempFiles(); err != nil {
		return err
	}
	names, err := s.folder.replicaFiles()
	if err != nil {
		return err
	}
	for _, name := range names {
		region, id, ok := parseFileName(name)
		if !ok {
			s.logger.Error("file in the data folder is no replica and is ignored", "file", name)
			continue
		}
		r := newReplica(s, region, id)
		if other := s.replicas[region]; other != nil {
			err := fmt.Errorf("%w: %s and %s are both replicas of region %s", ErrDamaged, other.name, name, region)
			other.markDamaged(err)
			r.markDamaged(err)
			continue
		}
		s.replicas[region] = r
		if err := r.load(ctx); err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			r.markDamaged(err)
		}
	}
	return nil
}

// Reopen tries again to load a replica that Open could not load because of the disk.
func (s *Store) Reopen(ctx context.Context, region metasrv.RegionID) {
	old, err := s.Replica(region)
	if err != nil || old.table.Load() != nil || !mayBeDiskError(old.DamageError()) || old.closeFileIfIdle() != nil {
		return
	}
	r := newReplica(s, region, old.id)
	if err := r.load(ctx); err != nil {
		r.markDamaged(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replicas[region] == old {
		s.replicas[region] = r
	}
}

// Close waits for in-flight operations, closes all replicas and unlocks the data folder.
func (s *Store) Close() error {
	s.markClosed()
	s.background.Wait()
	s.mu.Lock()
	replicas := s.replicas
	s.replicas = map[metasrv.RegionID]*Replica{}
	s.mu.Unlock()
	var errs []error
	for _, r := range replicas {
		errs = append(errs, r.drainAndClose(context.Background()))
	}
	return errors.Join(append(errs, s.folder.Close())...)
}

// StorageUUID returns the unique id of the folder. A copy of the folder has the same id.
func (s *Store) StorageUUID() string { return s.folder.StorageUUID() }

// ClusterID returns the cluster that the folder belongs to, or 0 before the first BindCluster.
func (s *Store) ClusterID() uint64 { return s.folder.ClusterID() }

// BindCluster durably and permanently records the cluster id in the data folder. It returns
// ErrOtherCluster if a different id is recorded, because region and replica ids are unique only
// within a cluster.
func (s *Store) BindCluster(id uint64) error { return s.folder.BindCluster(id) }

// Folder returns the locked data folder.
func (s *Store) Folder() *datanode.Folder { return s.folder.Folder }

// IsNew reports whether the data folder is freshly initialized and not yet bound to a cluster.
func (s *Store) IsNew() bool { return s.ClusterID() == 0 }

// Path returns the absolute path of the folder.
func (s *Store) Path() string { return s.folder.Path() }

// Replica returns the local replica of a region, or ErrNotFound. The replica may be damaged.
func (s *Store) Replica(region metasrv.RegionID) (*Replica, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.replicas[region]; r != nil {
		return r, nil
	}
	return nil, fmt.Errorf("region %s: %w", region, ErrNotFound)
}

// Replicas returns all replicas, including damaged replicas, ordered by region id.
func (s *Store) Replicas() []*Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*Replica, 0, len(s.replicas))
	for _, r := range s.replicas {
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b *Replica) int { return cmp.Compare(a.Region(), b.Region()) })
	return out
}

// Create durably creates an empty replica. If an identical replica exists, Create returns it. It
// returns ErrExists if the region's existing replica is damaged or has a different id or
// definition.
func (s *Store) Create(ctx context.Context, definition *tsdbpb.CreateRegionRequest) (*Replica, error) {
	if err := checkDefinition(definition); err != nil {
		return nil, err
	}
	region := metasrv.RegionID(definition.GetRoute().GetRegionId())
	s.mu.Lock()
	existing := s.replicas[region]
	if existing == nil && s.busyRegions[region] {
		s.mu.Unlock()
		return nil, metasrv.ErrNotReady.With("region %s is being created or dropped", region)
	}
	if existing != nil {
		s.mu.Unlock()
		return existing, existing.checkSameDefinition(definition)
	}
	s.busyRegions[region] = true
	s.mu.Unlock()

	r := newReplica(s, region, metasrv.ReplicaID(definition.GetRoute().GetReplicaId()))
	err := s.folder.annotateError(r.create(ctx, proto.CloneOf(definition)))

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busyRegions, region)
	if err != nil {
		return nil, fmt.Errorf("create replica %s of region %s: %w", r.id, region, err)
	}
	s.replicas[region] = r
	return r, nil
}

// Drop deletes a replica, even a damaged one. existed reports whether the store had it. Drop
// returns ErrNotFound if the local replica has a different id, and ErrStaleEpoch if its epoch is
// newer than leaderEpoch.
//
// Drop cancels the replica's queries, and waits for its other operations until ctx is done. After a
// timeout, the replica stays out of service and Drop can be retried. The queries of a replica
// that is being replaced go on.
func (s *Store) Drop(
	ctx context.Context, region metasrv.RegionID, id metasrv.ReplicaID, leaderEpoch uint64,
) (existed bool, err error) {
	s.mu.Lock()
	r := s.replicas[region]
	switch {
	case s.busyRegions[region]:
		err = metasrv.ErrNotReady.With("region %s is being created or dropped", region)
	case r == nil:
	case r.id != id:
		err = fmt.Errorf("region %s: the replica here is %s, not %s: %w", region, r.id, id, ErrNotFound)
	case r.State().LeaderEpoch > leaderEpoch:
		err = fmt.Errorf("region %s: replica is at epoch %d, not %d: %w",
			region, r.State().LeaderEpoch, leaderEpoch, ErrStaleEpoch)
	}
	if r == nil || err != nil {
		s.mu.Unlock()
		return false, err
	}
	delete(s.replicas, region)
	s.busyRegions[region] = true
	s.mu.Unlock()

	if state := r.State(); state.hasTargets() || state.Config.GetLineage().GetSealed() { // the kit may have the seal
		err = s.retire(r)
	} else if err = r.drainAndClose(ctx); err == nil {
		err = s.folder.remove(r.name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busyRegions, region)
	if err != nil {
		s.replicas[region] = r // so that Drop can be called again
		return true, fmt.Errorf("drop replica %s of region %s: %w", id, region, err)
	}
	return true, nil
}

func checkDefinition(d *tsdbpb.CreateRegionRequest) error {
	r := d.GetRoute()
	for field, v := range map[string]uint64{
		"route.region_id": r.GetRegionId(), "route.replica_id": r.GetReplicaId(),
		"route.leader_epoch": r.GetLeaderEpoch(),
	} {
		if v == 0 {
			return metasrv.InvalidArgument(field, "is missing")
		}
	}
	if role := d.GetRole(); role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER &&
		role != metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER && role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
		return metasrv.InvalidArgument("role", "%s is neither leader nor follower nor learner", role)
	}
	for _, p := range d.GetPeers() {
		if p.GetReplicaId() == 0 || p.GetReplicaId() == r.GetReplicaId() || p.GetPeer().GetAddr() == "" {
			return metasrv.InvalidArgument("peers", "%v is no other replica with an address", p)
		}
	}
	_, err := newTable(d, false)
	return err
}
