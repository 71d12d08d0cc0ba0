package replicated

import (
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// maxBackoff lets a client soon notice a larger share or another region leader.
	maxBackoff = 100 * time.Millisecond
	// backoffRetention is how long an ended backoff waits for a request that reports its count.
	backoffRetention = time.Minute
	// minReservation outlasts the frontend's pause between attempts. maxReservation lets a client
	// notice a raised limit.
	minReservation, maxReservation = time.Second, 5 * time.Second
)

// throttle is client-side throttling for either reads or writes. A refusal costs a datanode CPU
// time, which other tables then lack. So after a refusal, the client refuses the table's requests
// for that node by itself, until a retry can succeed. The zero value is ready for use.
type throttle struct {
	mu       sync.Mutex
	backoffs map[tableOnNode]*backoff
	sweptAt  time.Time
}

type tableOnNode struct {
	table metasrv.TableID
	node  metasrv.NodeID
}

func tableOnNodeOf(route *datanode.Route) tableOnNode {
	return tableOnNode{metasrv.RegionID(route.GetRegionId()).Table(), metasrv.NodeID(route.GetNodeId())}
}

type backoff struct {
	refusal client.ThrottledError
	since   time.Time
	unsent  uint32
	// reservedUntil ends the time in which only writes that may be stored are sent. They can't end
	// with a refusal, and would time out if new writes took their tokens.
	reservedUntil time.Time
}

// reserve keeps the node's tokens for a write that will be retried after the refusal.
func (b *backoff) reserve() {
	b.reservedUntil = time.Now().Add(min(b.refusal.RetryAfter+minReservation, maxReservation))
}

// admit returns a client.ThrottledError during a backoff. After one, it sets route.UnsentRequests,
// so that the node's share and metrics follow the whole demand. mayBeStored marks the retry of a
// write whose outcome is unknown.
func (t *throttle) admit(route *datanode.Route, mayBeStored bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.backoffs[tableOnNodeOf(route)]
	if b == nil {
		return nil
	}
	refusal, elapsed := b.refusal, time.Since(b.since)
	refusal.RetryAfter -= elapsed.Truncate(time.Millisecond)
	switch reserved := time.Until(b.reservedUntil).Truncate(time.Millisecond); {
	case reserved > 0 && !mayBeStored:
		refusal.RetryAfter = max(refusal.RetryAfter, reserved)
	case elapsed >= min(b.refusal.RetryAfter, maxBackoff):
		route.UnsentRequests, b.unsent = b.unsent, 0
		if reserved <= 0 {
			delete(t.backoffs, tableOnNodeOf(route))
		}
		return nil
	case mayBeStored:
		b.reserve()
	}
	b.unsent++
	return &refusal
}

// backOff records that a datanode has refused a request.
func (t *throttle) backOff(route *datanode.Route, refusal *client.ThrottledError, mayBeStored bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.backoffs == nil {
		t.backoffs = map[tableOnNode]*backoff{}
	}
	key, now := tableOnNodeOf(route), time.Now()
	if now.Sub(t.sweptAt) > backoffRetention {
		maps.DeleteFunc(t.backoffs, func(_ tableOnNode, b *backoff) bool { return now.Sub(b.since) > backoffRetention })
		t.sweptAt = now
	}
	if t.backoffs[key] == nil {
		t.backoffs[key] = &backoff{}
	}
	b := t.backoffs[key]
	b.refusal, b.since = *refusal, now
	if mayBeStored {
		b.reserve()
	}
}
