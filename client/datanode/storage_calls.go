package datanode

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// A call hangs after minHangTime, and after hangFactor times the slowest call of the last
	// minute.
	minHangTime, hangFactor = time.Second, 10
	// A replica is reported after minFailures errors in a row, or minSlowWrites slow writes in a
	// row.
	minFailures, minSlowWrites = 3, 5
	slowWriteTime              = 50 * time.Millisecond
	// faultMemory is how long such a series is remembered without another call.
	faultMemory = 10 * time.Second
)

// storageErrors are the errors that blame the storage, and not the request.
var storageErrors = []error{
	ErrStorageFailed, syscall.EIO, syscall.EROFS, syscall.EBADF, syscall.ESTALE, syscall.ENODEV, syscall.ENXIO,
	syscall.EFBIG, syscall.ENOSPC, syscall.EDQUOT, syscall.EACCES, syscall.EPERM,
}

// storageCalls has the replicas whose storage calls are running, failing or slow.
type storageCalls struct {
	mu       sync.Mutex
	byRegion map[metasrv.RegionID]replicaCalls
	// edited is the record that update changes. A local one would be allocated.
	edited replicaCalls
	// slowest is the longest write since slowestAt.
	slowest   time.Duration
	slowestAt time.Time
}

type replicaCalls struct {
	replica metasrv.ReplicaID
	leads   bool
	// began is the start of the running call, or zero.
	began time.Time
	// hungFor is from the last ReportHang, at seriesAt.
	hungFor time.Duration
	// These fields count the current series, which were continued at seriesAt. err is the last
	// error, and fastest is the fastest slow write.
	failures, failedReads, slowWrites int
	seriesAt                          time.Time
	err                               error
	fastest                           time.Duration
}

// update changes the record of a replica, and deletes it if nothing is left to report.
func (s *storageCalls) update(state ReplicaState, change func(*replicaCalls)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byRegion[state.Region]
	if c.replica != state.ID {
		c = replicaCalls{replica: state.ID}
	}
	c.leads = state.Leads()
	s.edited = c
	change(&s.edited)
	c = s.edited
	if c.replica == 0 || c.began.IsZero() && c.hungFor == 0 && c.failures+c.failedReads+c.slowWrites == 0 {
		delete(s.byRegion, state.Region)
	} else {
		s.byRegion[state.Region] = c
	}
}

// blamesReplica reports whether err is a fault of one replica's storage, and not of the whole disk.
func (m *Manager) blamesReplica(err error) bool {
	return err != nil && slices.ContainsFunc(storageErrors, func(e error) bool { return errors.Is(err, e) }) &&
		!errors.Is(err, ErrDiskNotWritable) && m.cfg.Store.LastDiskError() == nil
}

// recordError counts the error of a call that changes a replica.
func (m *Manager) recordError(region metasrv.RegionID, err error) {
	if m.blamesReplica(err) && !m.state(region).hasOwnDamage() {
		m.calls.update(m.state(region), func(c *replicaCalls) { c.failures, c.err, c.seriesAt = c.failures+1, err, time.Now() })
	}
}

// recordRead counts the result of a read.
func (m *Manager) recordRead(state ReplicaState, err error) {
	if m.blamesReplica(err) {
		m.calls.update(state, func(c *replicaCalls) { c.failedReads, c.err, c.seriesAt = c.failedReads+1, err, time.Now() })
	} else if err == nil {
		m.calls.update(state, func(c *replicaCalls) { c.failedReads = 0 })
	}
}

// watch reports a call as running until done is called.
func (s *storageCalls) watch(state ReplicaState) (done func()) {
	s.update(state, func(c *replicaCalls) { c.began = time.Now() })
	return func() { s.update(state, func(c *replicaCalls) { c.began = time.Time{} }) }
}

// ReportHang tells metasrv for how long a replica has waited for its storage outside the callbacks
// of Write and Follow. Repeat it each second, and pass 0 when the wait is over.
func (n *Node[R]) ReportHang(region metasrv.RegionID, waited time.Duration) {
	n.manager.calls.update(n.manager.state(region), func(c *replicaCalls) { c.hungFor, c.seriesAt = waited, time.Now() })
}

func (m *Manager) checkFiles(region metasrv.RegionID) error {
	if disk, ok := m.cfg.Store.(DiskChecker); ok {
		return disk.CheckFiles(region)
	}
	return nil
}

// storeAssignment makes a durable. All writes of the replica wait for it.
func (m *Manager) storeAssignment(ctx context.Context, state ReplicaState, a Assignment) error {
	defer m.calls.watch(state)()
	g := m.region(state.Region)
	if a.Epoch > state.Epoch {
		if err := g.unstage(); err != nil {
			return err
		}
	}
	a.Config = g.origin().ConfigToStore(a.Config)
	if m.seals.assign(state, a) {
		return nil
	}
	if err := m.cfg.Store.Assign(ctx, state.Region, a); err != nil {
		return cmp.Or(m.checkFiles(state.Region), err)
	}
	return nil
}

// storeWrite calls the store callback of Write or Follow, and checks that the files are still
// there. awaited is false if no client waits for the call, which may then be a long copy.
func (m *Manager) storeWrite(g *region, before ReplicaState, awaited bool, store func() error) error {
	s, began := &m.calls, time.Now()
	if awaited {
		defer s.watch(before)()
	}
	err := store()
	err = cmp.Or(m.checkFiles(before.Region), err)
	if err != nil || m.state(before.Region).LogEnd.Seq <= before.LogEnd.Seq {
		return err
	}
	took := time.Since(began) + g.stageTime
	g.stageTime = 0
	s.update(before, func(c *replicaCalls) {
		c.failures = 0
		// A series goes on after the replica has left the in-sync set, but a copy doesn't start
		// one.
		if !awaited && c.slowWrites < minSlowWrites || took < slowWriteTime || !hasInSyncPeer(before) {
			c.slowWrites, c.fastest = 0, 0
		} else {
			c.slowWrites, c.fastest, c.seriesAt = c.slowWrites+1, min(took, cmp.Or(c.fastest, took)), time.Now()
		}
		if awaited && (took > s.slowest || time.Since(s.slowestAt) > time.Minute) {
			s.slowest, s.slowestAt = took, time.Now()
		}
	})
	return nil
}

// hasInSyncPeer reports whether another replica stores the same writes, for a comparison.
func hasInSyncPeer(s ReplicaState) bool {
	return slices.ContainsFunc(s.Config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool { return r.GetInSync() && r.GetReplicaId() != uint64(s.ID) })
}

// faults returns the replicas to report, the most urgent first.
func (s *storageCalls) faults() []*metasrvpb.StorageFault {
	s.mu.Lock()
	defer s.mu.Unlock()
	hangTime := minHangTime
	if time.Since(s.slowestAt) < time.Minute {
		hangTime = max(hangTime, hangFactor*s.slowest)
	}
	var leaders, followers, slow []*metasrvpb.StorageFault
	for _, region := range slices.Sorted(maps.Keys(s.byRegion)) {
		c := s.byRegion[region]
		if c.began.IsZero() && time.Since(c.seriesAt) > faultMemory {
			delete(s.byRegion, region)
			continue
		}
		switch f := c.fault(region, hangTime); {
		case f == nil:
		case f.GetKind() == metasrvpb.StorageFault_KIND_SLOW:
			slow = append(slow, f)
		case c.leads:
			leaders = append(leaders, f)
		default:
			followers = append(followers, f)
		}
	}
	return slices.Concat(leaders, followers, slow)
}

func (c replicaCalls) fault(region metasrv.RegionID, hangTime time.Duration) *metasrvpb.StorageFault {
	f := &metasrvpb.StorageFault{RegionId: uint64(region), ReplicaId: uint64(c.replica)}
	switch {
	case max(c.failures, c.failedReads) >= minFailures:
		f.Kind, f.Error = metasrvpb.StorageFault_KIND_FAILS, errorText(c.err)
	case !c.began.IsZero() && time.Since(c.began) >= hangTime:
		f.Kind, f.DurationMs = metasrvpb.StorageFault_KIND_HANGS, uint64(time.Since(c.began).Milliseconds())
	case c.hungFor > 0:
		f.Kind, f.DurationMs = metasrvpb.StorageFault_KIND_HANGS, uint64(c.hungFor.Milliseconds())
	case c.slowWrites >= minSlowWrites:
		f.Kind, f.DurationMs = metasrvpb.StorageFault_KIND_SLOW, uint64(c.fastest.Milliseconds())
	default:
		return nil
	}
	return f
}
