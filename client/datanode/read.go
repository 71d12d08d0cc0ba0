package datanode

import (
	"cmp"
	"context"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

// Read is like Node.Read.
func (m *Manager) Read(ctx context.Context, route *Route, read func() error) error {
	l, err := m.leadershipFor(ctx, route)
	if err != nil {
		return err
	}
	if err := l.await(ctx, leader.BeforeRead()); err != nil {
		return err
	}
	// read may see a write that is still being stored. An error, such as "not found", may show it
	// too.
	readErr := read()
	last, err := m.finishRead(ctx, l, route, readErr)
	if err != nil {
		return err
	}
	if err := l.await(ctx, leader.AfterRead(last)); err != nil {
		return err
	}
	return readErr
}

// readCommitted is like Node.ReadCommitted.
func (m *Manager) readCommitted(ctx context.Context, route *Route, read func(committed Position) error) error {
	l, err := m.leadershipFor(ctx, route)
	if err != nil {
		return err
	}
	if err := l.await(ctx, leader.BeforeRead()); err != nil {
		return err
	}
	l.mu.Lock()
	acknowledged := Position(l.core.LastAcknowledged())
	l.mu.Unlock()
	// This waits only while the entries of earlier leaders are not committed.
	if err := l.await(ctx, leader.AfterRead(acknowledged.Seq)); err != nil {
		return err
	}
	readErr := read(acknowledged)
	_, err = m.finishRead(ctx, l, route, readErr)
	return cmp.Or(err, readErr)
}

// finishRead records the result of a read, and checks that its schema is still valid. It returns
// the last entry that the read can have seen.
func (m *Manager) finishRead(ctx context.Context, l *leadership, route *Route, readErr error) (last uint64, err error) {
	err = m.withStorage(ctx, l.region.id, func(_ *region, state ReplicaState) error {
		m.recordRead(state, readErr)
		last = state.LogEnd.Seq
		return state.checkSchema(route.GetSchemaVersion())
	})
	return last, err
}

// ReadCommitted is like Read for a replica whose state has only committed entries, so it doesn't
// wait for the writes in flight. read must see the log up to committed, and no uncommitted entry.
func (n *Node[R]) ReadCommitted(ctx context.Context, route *Route, read func(r R, committed Position) (bytes int, err error)) error {
	if err := admitRead(n.limiterUnlessUnthrottled(ctx, route), route); err != nil {
		return err
	}
	return n.manager.readCommitted(ctx, route, func(committed Position) error {
		return n.store.read(route, func(r R) (int, error) { return read(r, committed) })
	})
}

// read calls read for the replica of route, and counts its bytes as load.
func (s *folderStore[R]) read(route *Route, read func(r R) (bytes int, err error)) error {
	return s.use(route, func(stored *storedReplica[R]) error {
		bytes, err := read(stored.replica)
		if bytes > 0 {
			stored.units.Read(bytes)
		}
		return err
	})
}

// ReadIndex confirms that route names the region's leader, and returns the last entry that may have
// been acknowledged before the call. A read from a log with this entry misses no acknowledged
// write. Unlike Read, it may also see writes that fail later.
//
// If follower is not 0, ReadIndex also checks that this replica is in sync.
func (m *Manager) ReadIndex(ctx context.Context, route *Route, follower metasrv.ReplicaID) (uint64, error) {
	l, err := m.leadershipFor(ctx, route)
	if err != nil {
		return 0, err
	}
	if err := l.await(ctx, leader.BeforeRead()); err != nil {
		return 0, err
	}
	state := m.state(l.region.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	if follower != 0 && !l.core.Requires(follower) {
		return 0, state.invalidRoute(fmt.Sprintf("replica %s is not in sync", follower))
	}
	return l.core.LastAcknowledged().Seq, nil
}

// LookupInSync is like Lookup for a read that may be stale. It refuses a replica that is not in
// sync as far as it knows, or has not caught up since the start. The table's read limit applies.
func (n *Node[R]) LookupInSync(route *Route) (r R, err error) {
	s, err := n.manager.Lookup(route)
	if err != nil {
		return r, err
	}
	inSync := leader.ReplicaIn(s.Config, uint64(s.ID)).GetInSync() && n.manager.region(s.Region).verified.Load()
	if !inSync || s.isSealed() || s.Epoch < route.GetLeaderEpoch() {
		return r, s.invalidRoute("the replica on this datanode may lack writes")
	}
	if err := admitRead(n.limiter, route); err != nil {
		return r, err
	}
	return n.Lookup(route)
}

// ProbeFollowers waits until the required followers of a region have the log, and then until each
// has responded to one more CatchUp. So they learn what is committed. It gives up on a follower
// that fails or takes a second. It returns Progress.Committed, or an error if the node doesn't
// lead.
func (n *Node[R]) ProbeFollowers(ctx context.Context, region metasrv.RegionID) (committed uint64, err error) {
	l, end, err := n.leadershipWithLog(region)
	if err != nil {
		return 0, err
	}
	if err := l.await(ctx, leader.AnnounceCommit(end)); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Committed(), ctx.Err()
}

// AwaitFollowers waits until each required follower of a region has the log, and has responded to
// one more CatchUp. It returns ErrFollowerFailed if one fails or takes a second. The other
// followers must respond to one more CatchUp before they join the in-sync set.
func (n *Node[R]) AwaitFollowers(ctx context.Context, region metasrv.RegionID) error {
	l, end, err := n.leadershipWithLog(region)
	if err != nil {
		return err
	}
	return l.await(ctx, leader.ReachFollowers(end))
}

// leadershipWithLog returns the leadership of a region, and the last entry of its log.
func (n *Node[R]) leadershipWithLog(region metasrv.RegionID) (l *leadership, end uint64, err error) {
	state := n.manager.state(region)
	if state.Leads() {
		l = n.manager.region(region).leading.Load()
	}
	if l == nil {
		return nil, 0, state.invalidRoute("the replica on this datanode is no region leader")
	}
	return l, state.LogEnd.Seq, nil
}
