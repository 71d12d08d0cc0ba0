package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// transferGracePeriod is the grace period, beyond two election timeouts, before a leadership
	// transfer counts as stuck.
	transferGracePeriod = 5 * time.Second
	// stuckTransferPollInterval is how often transferWatchdog checks whether a leadership transfer
	// still blocks writes.
	stuckTransferPollInterval = 100 * time.Millisecond
)

// transferWatchdog stops the member if a stuck leadership transfer blocks its writes. Raft can
// leave an interrupted transfer marked as in progress, even in later terms (hashicorp/raft#696, not
// fixed in v1.7.3). A normal transfer takes at most two election timeouts. Client writes may be
// rare, so after a rejected write the watchdog probes with empty entries.
type transferWatchdog struct {
	limit time.Duration
	// propose proposes an empty entry, to test whether raft accepts writes. The returned channel
	// receives the result.
	propose func() <-chan error
	fail    func(error)
	// wake is signalled when raft rejects a write because of a leadership transfer.
	wake chan struct{}

	mu           sync.Mutex
	refusedSince time.Time
}

func newTransferWatchdog(election time.Duration, propose func() <-chan error, fail func(error)) *transferWatchdog {
	return &transferWatchdog{limit: 2*election + transferGracePeriod, propose: propose, fail: fail, wake: make(chan struct{}, 1)}
}

// recordProposalResult tracks how long raft has been returning ErrLeadershipTransferInProgress. err
// is the result of a proposal.
func (g *transferWatchdog) recordProposalResult(err error, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		g.refusedSince = time.Time{}
		return
	}
	if g.refusedSince.IsZero() {
		g.refusedSince = now
	}
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// writesBlockedDuration returns how long raft has refused all writes.
func (g *transferWatchdog) writesBlockedDuration() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refusedSince.IsZero() {
		return 0
	}
	return time.Since(g.refusedSince)
}

// run probes raft after each rejected write, and stops the member if writes stay blocked too long.
// It returns when ctx is done.
func (g *transferWatchdog) run(ctx context.Context) {
	for {
		select {
		case <-g.wake:
		case <-ctx.Done():
			return
		}
		sleep.For(ctx, stuckTransferPollInterval)
		select {
		case err := <-g.propose():
			g.recordProposalResult(err, time.Now())
		case <-time.After(stuckTransferPollInterval): // raft has accepted the entry and is writing it
			g.recordProposalResult(nil, time.Now())
		case <-ctx.Done():
			return
		}
		if refused := g.writesBlockedDuration(); refused > g.limit {
			g.fail(fmt.Errorf("raft has refused all writes for %s, because a transfer of the metasrv leadership does not end. "+
				"This member stops, so that another one can lead. Start it again", refused.Round(time.Millisecond)))
			return
		}
	}
}
