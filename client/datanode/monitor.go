package datanode

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// monitorInterval is how often the disk and the followers are checked.
	monitorInterval = 200 * time.Millisecond
	// probeInterval is how often one follower on each quiet node is probed, on at most maxProbes
	// nodes.
	probeInterval = time.Second
	maxProbes     = 100
	// The followers of a restarted node join over joinRounds checks, but at least minJoins in each.
	// Each join makes all replicas store a configuration, and a burst of these would delay writes.
	minJoins, joinRounds = 16, 50
	// maxContacts limits the concurrent first requests to out-of-sync replicas on one node. A
	// request counts for at most monitorInterval, because it may be a long copy.
	maxContacts = 4
)

// monitor watches the disk and the followers until Close.
func (m *Manager) monitor() {
	ticker := time.NewTicker(monitorInterval)
	defer ticker.Stop()
	last, probed, disk := time.Now(), time.Now(), diskWorks
	m.reopenReplicas()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-ticker.C:
		}
		if now := m.checkDisk(); now != disk {
			if disk = now; disk != diskFails {
				m.reopenReplicas()
			}
			m.cfg.Heartbeats.Beat()
		}
		// A pause of this process must not make the followers look stalled.
		elapsed, all := min(time.Since(last), 2*monitorInterval), m.leaderships()
		last = time.Now()
		joins := max(minJoins, len(all)/joinRounds)
		for _, l := range all {
			l.reconcileInSyncSet(elapsed, &joins)
		}
		if time.Since(probed) >= probeInterval {
			probed = last
			probeNodes(all, last)
		}
	}
}

type diskCondition int

const (
	diskWorks diskCondition = iota
	diskFull
	diskFails
)

// checkDisk probes the disk if its last probe has failed.
func (m *Manager) checkDisk() diskCondition {
	if m.cfg.Store.LastDiskError() == nil {
		return diskWorks
	}
	return m.conditionOf(m.cfg.Store.ProbeDisk())
}

// conditionOf classifies the result of a probe. A node with diskFull executes instructions and
// lists its replicas, so metasrv must know how to move its region leaders.
func (m *Manager) conditionOf(diskErr error) diskCondition {
	switch heartbeats, ok := m.cfg.Heartbeats.(interface{ MayReportFullDisk() bool }); {
	case diskErr == nil:
		return diskWorks
	case ok && errors.Is(diskErr, ErrDiskFull) && heartbeats.MayReportFullDisk():
		return diskFull
	}
	return diskFails
}

// awaitContactSlot keeps a restarted node from getting requests for all its replicas at once.
func (m *Manager) awaitContactSlot(ctx context.Context, node uint64) (release func()) {
	m.mu.Lock()
	slots := cmp.Or(m.contacts[node], semaphore.NewWeighted(maxContacts))
	m.contacts[node] = slots
	m.mu.Unlock()
	return awaitSlot(ctx, slots, monitorInterval, func(*atomic.Bool) {})
}

// probeNodes finds restarts of other nodes, and then probes all followers there. Otherwise an idle
// region would miss that a follower has lost writes, and couldn't trust its new process when
// metasrv goes down.
func probeNodes(all []*leadership, now time.Time) {
	each := func(visit func(f *Follower, node uint64)) {
		for _, l := range all {
			l.mu.Lock()
			for _, f := range l.followers {
				visit(f, f.config.GetPeer().GetId())
			}
			l.mu.Unlock()
		}
	}
	type contact struct {
		at          time.Time
		incarnation uint64
	}
	latest := map[uint64]contact{}
	each(func(f *Follower, node uint64) {
		if f.ackedAt.After(latest[node].at) {
			latest[node] = contact{f.ackedAt, f.incarnation}
		}
	})
	probed := map[uint64]bool{}
	each(func(f *Follower, node uint64) {
		f.nodeSilent = !latest[node].at.IsZero() && now.Sub(latest[node].at) > probeInterval+stallTimeout
		quiet := now.Sub(latest[node].at) > probeInterval/2 && !probed[node] && len(probed) < maxProbes
		if f.idle() && (quiet || f.incarnation != latest[node].incarnation) {
			probed[node] = true
			f.probe()
		}
	})
}
