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
	backoffRetention = time.Second
)

// throttle is client-side throttling for either reads or writes. A refusal costs a datanode CPU
// time, which other tables then lack. So after a refusal, the client refuses the table's requests
// for that node by itself, until a retry can succeed. The zero value is ready for use.
type throttle struct {
	mu       sync.Mutex
	backoffs map[tableOnNode]backoff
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
}

// admit returns a client.ThrottledError during a backoff. After one, it sets route.UnsentRequests,
// so that the node's share and metrics follow the whole demand.
func (t *throttle) admit(route *datanode.Route) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := tableOnNodeOf(route)
	b, ok := t.backoffs[key]
	if !ok {
		return nil
	}
	elapsed := time.Since(b.since)
	if elapsed >= min(b.refusal.RetryAfter, maxBackoff) {
		route.UnsentRequests = b.unsent
		delete(t.backoffs, key)
		return nil
	}
	b.unsent++
	t.backoffs[key] = b
	refusal := b.refusal
	refusal.RetryAfter -= elapsed.Truncate(time.Millisecond)
	return &refusal
}

// backOff records that a datanode has refused a request.
func (t *throttle) backOff(route *datanode.Route, refusal *client.ThrottledError) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.backoffs == nil {
		t.backoffs = map[tableOnNode]backoff{}
	}
	key, now := tableOnNodeOf(route), time.Now()
	maps.DeleteFunc(t.backoffs, func(_ tableOnNode, b backoff) bool { return now.Sub(b.since) > backoffRetention })
	t.backoffs[key] = backoff{refusal: *refusal, since: now, unsent: t.backoffs[key].unsent}
}
