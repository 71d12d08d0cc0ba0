package shared

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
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
	pings ping.Monitor

	mu sync.Mutex
	// probingSince is the start of the first probe after the last successful one, or zero.
	probingSince time.Time
	probeErr     error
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
	for pause, timeout := probeInterval, probeTimeout; sleep.For(ctx, pause); {
		failing := pause != probeInterval
		if !failing {
			h.update(func() { h.probingSince = time.Now() })
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		err := probeStore(limited, store, id)
		if limited.Err() != nil {
			timeout = min(2*timeout, maxProbeTimeout)
		}
		cancel()
		h.update(func() {
			if h.probeErr, pause = err, probeRetryInterval; err == nil {
				h.probingSince, pause, timeout = time.Time{}, probeInterval, probeTimeout
			}
		})
		if err != nil && !failing && ctx.Err() == nil {
			logger.Warn("a probe of the shared store has failed", "error", err)
		} else if err == nil && failing {
			logger.Info("the shared store works again")
		}
	}
}

// probeStore reads, creates and deletes an object. The marker shows an emptied or replaced store.
func probeStore(ctx context.Context, store Store, id uint64) error {
	found, err := readStoreID(ctx, store)
	if err != nil {
		return err
	}
	if found != id {
		return fmt.Errorf("the store has the id %d, but had %d when this node started", found, id)
	}
	key := probePrefix + rand.Text()
	if err := store.Create(ctx, key, []byte("probe\n")); err != nil {
		return err
	}
	_ = store.Delete(ctx, []string{key}) // regions can be served without deletions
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
			report.SharedStoreError = strings.ToValidUTF8(fmt.Sprintf("%.300s", h.probeErr), "?")
		}
	}
	return report
}
