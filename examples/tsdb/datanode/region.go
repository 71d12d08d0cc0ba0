package datanode

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// region holds the in-memory state of one local replica, such as its write queue.
type region struct {
	service *Service
	replica *store.Replica
	// bytes is the size of the replica. refreshSizesLoop sets it, and owns size.
	bytes atomic.Uint64
	size  cachedSize
	// copyBytesReceived counts the bytes received of an incoming replica copy. Heartbeats add it to
	// the replica's size, so that metasrv sees progress.
	copyBytesReceived atomic.Uint64
	// sweptAt is when the time to live was last applied. sweepLoop owns it and the next fields.
	sweptAt       time.Time
	leasedInRound bool
	// expiresLocally is true from a full disk on, until no expired row is left.
	expiresLocally bool
	// sweepFailures counts the sweeps that have failed in a row, the last one with sweepErr.
	sweepFailures int
	sweepErr      error
	// readBarrier lets concurrent queries on a follower share one request to the region leader.
	readBarrier checkBatcher
	// recentWrites is the latest write group, which followers get without a read of the log.
	recentWrites atomic.Pointer[store.AppendResult]

	mu      sync.Mutex
	senders map[*kit.Follower]*sender
	// queue holds the writes that wait for a group commit. running is true while a goroutine drains
	// it.
	queue       []*pendingWrite
	queuedBytes int
	running     bool
	// sizer sizes the write groups by their measured duration.
	sizer batchSizer
}

// ownRoute returns the route of the replica in its current epoch.
func (g *region) ownRoute() *kit.Route {
	return &kit.Route{RegionId: uint64(g.replica.Region()), ReplicaId: uint64(g.replica.ID()), LeaderEpoch: g.replica.State().LeaderEpoch}
}

// senderTo returns the sender for f, which lasts until ctx is done.
func (g *region) senderTo(ctx context.Context, f *kit.Follower) *sender {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.senders[f] == nil {
		s := &sender{region: g, follower: f}
		g.senders[f] = s
		context.AfterFunc(ctx, func() {
			g.mu.Lock()
			delete(g.senders, f)
			g.mu.Unlock()
			g.recentWrites.Store(nil)
			s.retainLog(0)
		})
	}
	return g.senders[f]
}
