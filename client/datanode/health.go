package datanode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/internal/ping"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	testWriteInterval, hangLogTime = time.Second, 3 * time.Second
	// testWriteSamples is the number of test writes whose median is reported.
	testWriteSamples = 5
	// A process is overloaded for overloadMemory after a timer was late by overloadDelay.
	overloadDelay, overloadMemory = 400 * time.Millisecond, 5 * time.Second
	// maxStorageFaults is the number of faults that metasrv reads.
	maxStorageFaults = 64
)

// Pinger tests the network path to other datanodes. conns.Pool is a Pinger for gRPC.
type Pinger interface {
	// Ping returns nil if the datanode responds at the port that serves its requests. The response
	// must not wait for a disk or for other requests.
	Ping(ctx context.Context, to *metasrvpb.Peer) error
}

// DiskChecker is a Store whose disk the Manager watches. A Folder has both methods.
type DiskChecker interface {
	// TestWrite makes a small, synced write. metasrv compares its time between the datanodes.
	TestWrite() error
	// CheckFiles returns an error if a restart would not find the open files of a replica. The
	// Manager calls it before it acknowledges a write.
	CheckFiles(region metasrv.RegionID) error
}

// nodeHealth has what a Manager has seen of its disk, its processor and its requests.
type nodeHealth struct {
	mu sync.Mutex
	// testBegan is the start of the running test write, or zero. testTimes has the last results.
	testBegan time.Time
	testTimes []time.Duration
	// tickedAt is the last round of watchPeers, and lateAt is the last late one.
	tickedAt, lateAt time.Time
	// requestedAt is the arrival of the last request of a frontend.
	requestedAt time.Time
}

func (h *nodeHealth) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

// noteLateTick records whether the next round of watchPeers is overdue. h.mu is held.
func (h *nodeHealth) noteLateTick() {
	if !h.tickedAt.IsZero() && time.Since(h.tickedAt) > ping.RoundInterval+overloadDelay {
		h.lateAt = time.Now()
	}
}

// every calls fn at an interval until ctx is done.
func every(ctx context.Context, interval time.Duration, fn func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			fn()
		}
	}
}

// watchDisk makes test writes until Close.
func (m *Manager) watchDisk() {
	disk, ok := m.cfg.Store.(DiskChecker)
	if !ok {
		return
	}
	h := &m.health
	every(m.ctx, testWriteInterval, func() {
		h.update(func() { h.testBegan = time.Now() })
		late := time.AfterFunc(hangLogTime, func() { m.cfg.Logger.Warn("a test write to the data folder hangs", "for", hangLogTime) })
		err := disk.TestWrite()
		late.Stop()
		h.update(func() {
			h.testTimes = append(h.testTimes[max(0, len(h.testTimes)+1-testWriteSamples):], time.Since(h.testBegan))
			h.testBegan = time.Time{}
		})
		if err != nil {
			_ = m.cfg.Store.ProbeDisk() // monitor reads LastDiskError
		}
	})
}

// watchPeers pings other datanodes until Close. It never waits for a disk, so a late round shows
// that the process lacks processor time.
func (m *Manager) watchPeers() {
	var pings sync.WaitGroup
	defer pings.Wait()
	every(m.ctx, ping.RoundInterval, func() {
		m.health.update(func() {
			m.health.noteLateTick()
			m.health.tickedAt = time.Now()
		})
		if m.cfg.Pinger == nil {
			return
		}
		for _, peer := range m.advice().GetPingPeers() {
			m.pings.Watch(peer)
		}
		m.pings.Round(m.ctx, &pings, m.cfg.Pinger.Ping)
	})
}

// advice returns metasrv's response to the last health report, or nil.
func (m *Manager) advice() *metasrvpb.HealthAdvice {
	if heartbeats, ok := m.cfg.Heartbeats.(interface {
		HealthAdvice() *metasrvpb.HealthAdvice
	}); ok {
		return heartbeats.HealthAdvice()
	}
	return nil
}

// healthReport returns the report for a heartbeat. diskErr is the result of the last ProbeDisk.
func (m *Manager) healthReport(diskErr error) *metasrvpb.HealthReport {
	report := &metasrvpb.HealthReport{Pings: m.cfg.Pinger != nil, UnreachablePeers: m.pings.Unreachable(), RoundTrips: m.pings.RoundTrips()}
	m.health.fill(report)
	report.RefusedSenders = m.guard.RefusedSenders(func(id metasrv.RegionID) uint64 { return m.state(id).Epoch })
	switch m.conditionOf(diskErr) {
	case diskFails:
		report.StorageFaults = append(report.StorageFaults, &metasrvpb.StorageFault{Kind: metasrvpb.StorageFault_KIND_FAILS, Error: errorText(diskErr)})
	case diskWorks:
		report.StorageFaults = append(report.StorageFaults, m.calls.faults()...)
	case diskFull: // NodeStat.disk_full explains the errors of the replicas
	}
	report.StorageFaults = report.StorageFaults[:min(len(report.StorageFaults), maxStorageFaults)]
	return report
}

func (h *nodeHealth) fill(report *metasrvpb.HealthReport) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.noteLateTick()
	report.Overloaded, report.IdleMs = time.Since(h.lateAt) < overloadMemory, uint64(time.Since(h.requestedAt).Milliseconds())
	if times := slices.Sorted(slices.Values(h.testTimes)); len(times) > 0 {
		report.SyncTimeUs = uint64(max(1, times[len(times)/2].Microseconds()))
	}
	if waited := time.Since(h.testBegan); !h.testBegan.IsZero() && waited >= minHangTime {
		report.StorageFaults = []*metasrvpb.StorageFault{{Kind: metasrvpb.StorageFault_KIND_HANGS, DurationMs: uint64(waited.Milliseconds())}}
	}
}

func errorText(err error) string { return fmt.Sprintf("%.300s", strings.ToValidUTF8(err.Error(), "?")) }
