package datanode

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

const (
	// monitorInterval is how often the disk and the followers are checked.
	monitorInterval = 200 * time.Millisecond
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
		budget := leader.Budget{Joins: joins, Probes: 2 * joins}
		for _, l := range all {
			l.tick(elapsed, &budget)
		}
		if time.Since(probed) >= leader.ProbeInterval {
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

// probeNodes runs one round of a leader.NodeProber.
func probeNodes(all []*leadership, now time.Time) {
	prober := leader.NewNodeProber()
	for _, l := range all {
		l.step(func() { prober.Collect(l.core) })
	}
	for _, l := range all {
		l.step(func() { prober.Probe(l.core, now) })
	}
}
