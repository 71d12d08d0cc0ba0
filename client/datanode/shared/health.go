package shared

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/internal/ping"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// probeInterval is long, because stores charge for each request. A failed probe is repeated
	// after probeRetryInterval.
	probeInterval, probeRetryInterval = 5 * time.Second, 500 * time.Millisecond
	// probeTimeout ends a probe on a dead connection. It doubles up to maxProbeTimeout.
	probeTimeout, maxProbeTimeout = 5 * time.Second, time.Minute
	// storeFailureTime is how long probes must fail or hang before metasrv is told.
	storeFailureTime = 3 * time.Second
	// A process is overloaded for overloadMemory after a timer was late by overloadDelay.
	overloadDelay, overloadMemory = 400 * time.Millisecond, 5 * time.Second
)

// health has what a Node has seen of its store, its peers, its processor and its requests.
type health struct {
	pings  ping.Monitor
	upkeep upkeep

	mu sync.Mutex
	// probingSince is the start of the first probe after the last successful one, or zero.
	probingSince time.Time
	probeErr     error
	// probeTimes has the times of the last probes, including their failed attempts.
	probeTimes [4]time.Duration
	// tickedAt is the last round of watchPeers, and lateAt is the last late one.
	tickedAt, lateAt time.Time
	requestedAt      time.Time
}

func (h *health) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

func (h *health) noteRequest() { h.update(func() { h.requestedAt = time.Now() }) }

// watchStore probes the store until ctx is done.
func (h *health) watchStore(ctx context.Context, store Store, id uint64, logger *slog.Logger) {
	key := probePrefix + rand.Text()
	for next := time.Now().Add(probeInterval); sleep.For(ctx, time.Until(next)); {
		if !h.probeUntilSuccess(ctx, store, id, key, logger) {
			return
		}
		next = time.Now().Add(probeInterval)
		limited, cancel := context.WithDeadline(ctx, next)
		err := store.Delete(limited, []string{key})
		cancel()
		h.upkeep.noteDeletion(err)
		if err == nil { // otherwise the key is used again, so that objects don't pile up
			key = probePrefix + rand.Text()
		}
	}
}

// probeUntilSuccess repeats a probe until it succeeds. It returns false if ctx is done before.
func (h *health) probeUntilSuccess(ctx context.Context, store Store, id uint64, key string, logger *slog.Logger) bool {
	h.update(func() { h.probingSince = time.Now() })
	timeout := probeTimeout
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, timeout)
		err := probeStore(limited, store, id, key)
		if limited.Err() != nil {
			timeout = min(2*timeout, maxProbeTimeout)
		}
		cancel()
		h.noteProbe(err)
		switch {
		case err == nil && attempt > 1:
			logger.Info("the shared store works again")
			return true
		case err == nil:
			return true
		case attempt == 1 && ctx.Err() == nil:
			logger.Warn("a probe of the shared store has failed", "error", err)
		}
		if !sleep.For(ctx, probeRetryInterval) {
			return false
		}
	}
}

// noteProbe records the outcome of an attempt.
func (h *health) noteProbe(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probeErr = err
	if err != nil {
		h.upkeep.noteFailedProbe()
		return
	}
	copy(h.probeTimes[1:], h.probeTimes[:])
	h.probeTimes[0] = max(time.Since(h.probingSince), time.Microsecond) // 0 means unknown
	h.probingSince = time.Time{}
}

// probeStore reads the marker, which shows an emptied or replaced store, and creates an object. The
// object may be left from an earlier attempt or probe.
func probeStore(ctx context.Context, store Store, id uint64, key string) error {
	found, err := readStoreID(ctx, store)
	if err != nil {
		return err
	}
	if found != id {
		return fmt.Errorf("the store has the id %d, but had %d when this node started", found, id)
	}
	if err := store.Create(ctx, key, []byte("probe\n")); !errors.Is(err, ErrExists) {
		return err
	}
	return nil
}

// watchPeers pings the datanodes that metasrv names, until ctx is done. pinger may be nil.
func (h *health) watchPeers(ctx context.Context, heartbeats *client.HeartbeatTask, pinger datanode.Pinger) {
	var pings sync.WaitGroup
	defer pings.Wait()
	for sleep.For(ctx, ping.RoundInterval) {
		h.update(func() {
			h.checkTickDelay()
			h.tickedAt = time.Now()
		})
		if pinger != nil {
			for _, peer := range heartbeats.HealthAdvice().GetPingPeers() {
				h.pings.Watch(peer)
			}
			h.pings.Round(ctx, &pings, pinger.Ping)
		}
	}
}

// checkTickDelay records whether the next round of watchPeers is overdue. h.mu is held.
func (h *health) checkTickDelay() {
	if !h.tickedAt.IsZero() && time.Since(h.tickedAt) > ping.RoundInterval+overloadDelay {
		h.lateAt = time.Now()
	}
}

func (h *health) report(pings bool) *metasrvpb.HealthReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkTickDelay()
	report := &metasrvpb.HealthReport{
		Pings: pings, UnreachablePeers: h.pings.Unreachable(), RoundTrips: h.pings.RoundTrips(),
		Overloaded: time.Since(h.lateAt) < overloadMemory, IdleMs: uint64(time.Since(h.requestedAt).Milliseconds()),
	}
	if !h.probingSince.IsZero() && time.Since(h.probingSince) >= storeFailureTime {
		report.SharedStoreError = "the store doesn't respond"
		if h.probeErr != nil {
			report.SharedStoreError = reportedText(h.probeErr)
		}
	}
	if longest := slices.Max(h.probeTimes[:]); longest > 0 {
		if !h.probingSince.IsZero() {
			longest = max(longest, time.Since(h.probingSince))
		}
		report.SharedStoreProbeUs = new(uint64(longest.Microseconds()))
	}
	if err := h.upkeep.failure(); err != nil {
		report.SharedStoreUpkeepError = new(reportedText(err))
	}
	return report
}

// reportedText returns the start of an error as a valid string for a report.
func reportedText(err error) string { return strings.ToValidUTF8(fmt.Sprintf("%.300s", err), "?") }
