package regionsim

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// growAfter is how long a follower must keep up before its leader adds it to the in-sync set.
	growAfter = 500 * time.Millisecond
	// stalledAt is the number of records that a new replica on a stalled node gets.
	stalledAt = 5
)

var (
	errUnreachable = errors.New("the node does not respond")
	errDamaged     = errors.New("wrong checksum")
	errDisk        = errors.New("the disk takes no writes")
)

// modelStore is the disk and the network under the real kit.Manager of a process. Its methods lock
// c.mu, so nobody may call the Manager while holding c.mu.
type modelStore struct{ *process }

// checkWritable returns an error if the disk accepts no writes. c.mu is held.
func (p *process) checkWritable() error {
	switch {
	case p.n.process != p:
		return errUnreachable
	case p.n.full || p.n.readOnly || p.n.fault == folderGone:
		return errDisk
	}
	return nil
}

// checkSpace is checkWritable for rows, which a node on its reserve refuses. c.mu is held.
func (p *process) checkSpace() error {
	if err := p.checkWritable(); err != nil || !p.n.onReserve {
		return err
	}
	return kit.ErrDiskFull
}

func (p controlPlane) MayReportFullDisk() bool {
	return p.announcesFullDisk && p.task.MayReportFullDisk()
}

// locked calls fn under c.mu.
func (p *process) locked(fn func() error) error {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	return fn()
}

func (s modelStore) Regions() (ids []metasrv.RegionID) {
	s.n.c.mu.Lock()
	defer s.n.c.mu.Unlock()
	for _, r := range s.disk.sorted() {
		ids = append(ids, metasrv.RegionID(r.region))
	}
	return ids
}

func (s modelStore) State(region metasrv.RegionID) (kit.ReplicaState, bool) {
	s.n.c.mu.Lock()
	defer s.n.c.mu.Unlock()
	r := s.disk.replicas[uint64(region)]
	if r == nil || !s.isOpen(r.region) {
		return kit.ReplicaState{}, false
	}
	epoch, seq := r.end()
	return kit.ReplicaState{
		Region: region, ID: metasrv.ReplicaID(r.id), Table: r.table, LogEnd: kit.Position{Epoch: epoch, Seq: seq}, Damage: s.damageOf(r.region),
		Role: r.role, Demoted: r.demoted, Epoch: r.epoch, ConfVersion: r.conf, Config: r.config,
	}, true
}

func (s modelStore) FillStat(stat *metasrvpb.RegionStat) {
	stat.ApproximateRows, stat.ApproximateSize = stat.GetLogSequence(), stat.GetLogSequence()*recordBytes
}

func (s modelStore) Create(_ context.Context, state kit.ReplicaState) error {
	return s.locked(func() error {
		if r := s.disk.replicas[uint64(state.Region)]; r != nil && r.id != uint64(state.ID) { // it is not open yet
			return kit.ErrExists
		} else if err := s.checkWritable(); err != nil || r != nil {
			return err
		}
		r := &replica{region: uint64(state.Region), id: uint64(state.ID), role: state.Role, table: state.Table}
		r.applyConfig(state.Config)
		if s.n.fault == newFilesAreDamaged {
			r.damagedIn = s.process
		}
		s.disk.replicas[r.region] = r
		return nil
	})
}

func (s modelStore) Assign(_ context.Context, region metasrv.RegionID, a kit.Assignment) error {
	if err := s.sync(uint64(region)); err != nil {
		return err
	}
	return s.locked(func() error {
		r := s.disk.replicas[uint64(region)]
		if err := s.checkWritable(); err != nil || r == nil {
			return cmp.Or(err, kit.ErrNotFound)
		}
		if r.config.GetLineage().GetFilling() && !a.Config.GetLineage().GetFilling() {
			s.n.c.activate(r, a.Config)
		}
		if a.Role == leaderRole && (r.role != leaderRole || a.Epoch > r.epoch) {
			r.start = len(r.log)
		}
		r.role, r.demoted, r.epoch, r.conf, r.config = a.Role, a.Demoted, a.Epoch, a.ConfVersion, a.Config
		return nil
	})
}

func (s modelStore) Drop(_ context.Context, state kit.ReplicaState) error {
	return s.locked(func() error {
		r := s.disk.replicas[uint64(state.Region)]
		if s.n.readOnly || s.n.process != s.process || r == nil {
			return errDisk
		}
		delete(s.disk.replicas, r.region)
		s.n.c.checkDrop(s.n, r)
		s.n.c.checkDeletedRows(s.n, r)
		return nil
	})
}

// rollbackStore is the store of a datanode of this release.
type rollbackStore struct{ modelStore }

func (s rollbackStore) SaveRollback(_ context.Context, state kit.ReplicaState, after kit.Position) error {
	return s.locked(func() error {
		r := s.disk.replicas[uint64(state.Region)]
		if err := s.checkWritable(); err != nil || r == nil {
			return cmp.Or(err, kit.ErrNotFound)
		}
		saved := &replica{region: r.region}
		for i, entry := range r.log {
			if entry.epoch > after.Epoch || uint64(i) >= after.Seq {
				saved.log = append(saved.log, entry)
			}
		}
		s.disk.rollbacks = append(s.disk.rollbacks, saved)
		s.disk.archivedAt = time.Now().Add(20 * time.Second)
		return nil
	})
}

// hashTime is how long a replica needs for a hash.
const hashTime = 3 * time.Second

func (s rollbackStore) StartHash(ctx context.Context, route *kit.Route) (seq uint64, err error) {
	err = s.manager.Write(ctx, route, func(a kit.Append) error {
		return s.locked(func() error {
			r := s.disk.replicas[route.RegionId]
			r.log = append(r.log, record{epoch: a.Epoch, hashedAt: time.Now().Add(hashTime)})
			seq, s.n.c.hasHashes = uint64(len(r.log)), true
			return nil
		})
	})
	return seq, err
}

func (s rollbackStore) LastHash(region metasrv.RegionID) kit.StateHash {
	s.n.c.mu.Lock()
	defer s.n.c.mu.Unlock()
	if s.n.blocked[uint64(region)] != nil { // a blocked replica applies no entry
		return kit.StateHash{}
	}
	if r := s.disk.replicas[uint64(region)]; r != nil && s.n.c.hasHashes {
		for i, entry := range slices.Backward(r.log) {
			if !entry.hashedAt.IsZero() && time.Now().After(entry.hashedAt) {
				return kit.StateHash{Seq: uint64(i + 1), Sum: []byte{byte(i), r.corruption}}
			}
		}
	}
	return kit.StateHash{}
}

// LastDiskError also stops the Manager's timers during a pause.
func (s modelStore) LastDiskError() error { return cmp.Or(s.awaitResume(), s.locked(s.checkSpace)) }

// ProbeDisk implements neverShrink: a leader keeps its followers while the probe fails.
func (s modelStore) ProbeDisk() error {
	return s.locked(func() error {
		if s.n.c.neverShrink && !s.n.onReserve {
			return errDisk
		}
		return s.checkSpace()
	})
}

// CatchUp sends a part of the log. The request and the response each take c.latency.
func (s modelStore) CatchUp(ctx context.Context, f *kit.Follower) (*kit.Ack, error) {
	c, p := s.n.c, f.Progress()
	own, _ := s.State(metasrv.RegionID(p.Route.GetRegionId()))
	var roundTrip time.Duration
	c.locked(func() { roundTrip = 2 * s.n.linkDelay })
	if s.awaitResume() != nil || !sleep.For(ctx, c.latency+roundTrip) {
		return nil, errUnreachable
	}
	to, err := s.dial(p.Peer)
	var ack *kit.Ack
	if err == nil {
		ack, err = s.send(ctx, to, p)
	} else if mute := s.dialOneWay(p.Peer); mute != nil {
		_, _ = s.send(ctx, mute, p) // the response is lost
	}
	_, refused := kit.AsInvalidRoute(err)
	if c.broken == "in-sync" && err != nil && !refused || c.broken == "epoch" && refused {
		ack, err = &kit.Ack{LogEpoch: own.LogEnd.Epoch, LogSequence: own.LogEnd.Seq, SchemaVersion: p.Route.GetSchemaVersion()}, nil
		if to != nil {
			ack.Incarnation = to.task.Incarnation()
		}
	}
	delay := c.latency
	if err == nil && ack.GetLogSequence() < own.LogEnd.Seq {
		delay = 100 * time.Millisecond // for maxRecords
	}
	sleep.For(ctx, delay)
	return ack, cmp.Or(s.awaitResume(), err)
}

// dial returns the process at an address.
func (s modelStore) dial(peer *metasrvpb.Peer) (*process, error) {
	c := s.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if peer.GetId() == 0 || int(peer.GetId()) > len(c.nodes) {
		return nil, errUnreachable
	}
	switch to := c.node(peer.GetId()); {
	case to.addressTaken && peer.GetAddr() == to.addr():
		return nil, s.refusedAt(to)
	case to.asleep != nil || to.process == nil || to.process.addr != peer.GetAddr() || c.severed[pair(s.n.id, to.id)]:
		return nil, errUnreachable
	case to.fault == portClosed || s.n.fault == cutFromPeers:
		return nil, errUnreachable
	default:
		return to.process, nil
	}
}

func (s modelStore) send(ctx context.Context, to *process, p kit.Progress) (*kit.Ack, error) {
	region, epoch := p.Route.GetRegionId(), p.Route.GetLeaderEpoch()
	var matched kit.Position
	var oldRelease bool
	ack, err := to.follow(ctx, p.Route, func() error {
		sent, _ := s.State(metasrv.RegionID(region))
		if has, _ := (modelStore{to}).State(metasrv.RegionID(region)); has.LogEnd != sent.LogEnd {
			if err := to.syncRows(region); err != nil {
				return err
			}
		}
		return s.locked(func() error {
			own, r := s.disk.replicas[region], to.disk.replicas[region]
			if own == nil || r == nil || own.epoch != epoch || to.n.process != to {
				return errUnreachable
			}
			if err := to.checkWritable(); err != nil && len(r.log) != len(own.log) {
				return err
			}
			if own.table.GetSchema().GetVersion() > p.Route.GetSchemaVersion() {
				return kit.ErrSchemaBehind // the model reads the log after it has taken the route
			}
			log := own.log
			if oldRelease = to.n.oldRelease; to.n.stalled {
				log = log[:min(len(log), max(len(r.log), stalledAt))]
			}
			n, removed, err := r.replay(log, epoch, own.start, int(p.Committed), p.Required)
			if len(removed) > 0 && region != groupLog {
				s.n.c.checkDeletedRows(to.n, &replica{region: region, log: removed})
			}
			matched.Epoch, matched.Seq = (&replica{log: log[:n]}).end()
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if ack.GetLogEpoch() != epoch {
		ack.LogEpoch, ack.LogSequence = matched.Epoch, matched.Seq
	}
	if oldRelease {
		ack.Incarnation = 0
	} else if s.n.c.broken == "incarnation" {
		ack.Incarnation = 1
	}
	return ack, nil
}

func pair(a, b uint64) [2]uint64 { return [2]uint64{min(a, b), max(a, b)} }

// follow is Manager.Follow as an RPC: the caller may leave while the disk still works.
func (p *process) follow(ctx context.Context, route *kit.Route, store func() error) (*kit.Ack, error) {
	if p.faultIn(route.GetRegionId()) == "" {
		return p.manager.Follow(ctx, route, store)
	}
	var ack *kit.Ack
	done := make(chan error, 1)
	p.n.c.work.Go(func() {
		var err error
		ack, err = p.manager.Follow(ctx, route, store)
		done <- err
	})
	select {
	case err := <-done:
		return ack, err
	case <-ctx.Done():
		return nil, errUnreachable
	}
}
