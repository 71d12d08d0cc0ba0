package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// transferSlack is the time that a transfer may take in addition to the election timeouts.
	transferSlack = 5 * time.Second
	// guardPollInterval is the time between two checks whether raft still refuses writes.
	guardPollInterval = 100 * time.Millisecond
)

// transferGuard ends a metasrv leader if raft refuses its writes because of a leadership transfer
// that never ends. An interrupted transfer stays marked as under way, even in a later term
// (hashicorp/raft#696, not fixed in v1.7.3). Any other transfer takes two election timeouts at
// most. Clients may write rarely, so after a refusal the guard itself proposes entries until raft
// accepts one.
type transferGuard struct {
	limit time.Duration
	// propose proposes an entry without commands. The channel gets the response of raft.
	propose func() <-chan error
	fail    func(error)
	// wake receives a value after a refusal.
	wake chan struct{}

	mu           sync.Mutex
	refusedSince time.Time
}

func newTransferGuard(election time.Duration, propose func() <-chan error, fail func(error)) *transferGuard {
	return &transferGuard{limit: 2*election + transferSlack, propose: propose, fail: fail, wake: make(chan struct{}, 1)}
}

// record records the response of raft to an entry.
func (g *transferGuard) record(err error, now time.Time) {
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

// refusedFor returns how long raft has refused all writes.
func (g *transferGuard) refusedFor() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refusedSince.IsZero() {
		return 0
	}
	return time.Since(g.refusedSince)
}

// run checks after each refusal whether raft accepts entries again. It ends with ctx.
func (g *transferGuard) run(ctx context.Context) {
	for {
		select {
		case <-g.wake:
		case <-ctx.Done():
			return
		}
		sleep(ctx, guardPollInterval)
		select {
		case err := <-g.propose():
			g.record(err, time.Now())
		case <-time.After(guardPollInterval): // raft has accepted the entry and is writing it
			g.record(nil, time.Now())
		case <-ctx.Done():
			return
		}
		if refused := g.refusedFor(); refused > g.limit {
			g.fail(fmt.Errorf("raft has refused all writes for %s, because a transfer of the metasrv leadership does not end. "+
				"This member stops, so that another one can lead. Start it again", refused.Round(time.Millisecond)))
			return
		}
	}
}
