package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/datanode/conns"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// connectTimeout is how long CreateTable tries to connect to a datanode.
	connectTimeout = 2 * time.Second
	// reconnectTimeout replaces connectTimeout for a datanode that an earlier CreateTable could not
	// reach.
	reconnectTimeout = 200 * time.Millisecond
)

// unreachableNodes maps the id of each unreachable datanode to its connection error message.
type unreachableNodes map[uint64]string

// String joins all error messages into one line.
func (u unreachableNodes) String() string {
	why := make([]string, 0, len(u))
	for _, id := range slices.Sorted(maps.Keys(u)) {
		why = append(why, u[id])
	}
	return strings.Join(why, "; ")
}

// ids returns the ids of the datanodes, sorted.
func (u unreachableNodes) ids() []uint64 { return slices.Sorted(maps.Keys(u)) }

// annotateError appends the datanodes' connection errors to err.
func (u unreachableNodes) annotateError(err error) error {
	if err == nil || len(u) == 0 {
		return err
	}
	return fmt.Errorf("%w; %s", err, u)
}

// unreachableNodeCache remembers unreachable datanodes, so that later CreateTable calls probe them
// with a shorter timeout.
type unreachableNodeCache struct {
	mu    sync.Mutex
	peers map[uint64]*metasrvpb.Peer
}

// update records which of the peers can't be reached.
func (l *unreachableNodeCache) update(peers []*metasrvpb.Peer, found unreachableNodes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.peers == nil {
		l.peers = map[uint64]*metasrvpb.Peer{}
	}
	for _, p := range peers {
		delete(l.peers, p.GetId())
		if _, is := found[p.GetId()]; is {
			l.peers[p.GetId()] = p
		}
	}
}

func (l *unreachableNodeCache) list() []*metasrvpb.Peer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.peers))
}

// findUnreachableNodes probes peers concurrently, and returns those that it could not connect to
// within the timeout.
func (c *Cluster) findUnreachableNodes(ctx context.Context, peers []*metasrvpb.Peer, limit time.Duration) unreachableNodes {
	attempts, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found := unreachableNodes{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, p := range peers {
		asked.Go(func() {
			if err := c.nodes.awaitReachable(attempts, conns.NodeFromPeer(p)); err != nil {
				mu.Lock()
				defer mu.Unlock()
				found[p.GetId()] = fmt.Sprintf("datanode %d can't be reached at %s: %v", p.GetId(), p.GetAddr(), toReadableError(err))
			}
		})
	}
	asked.Wait()
	if ctx.Err() != nil { // cancelled by the caller, so the failed probes prove nothing
		return unreachableNodes{}
	}
	c.unreachable.update(peers, found)
	return found
}

// awaitReachable retries a health check until the datanode responds. If ctx is done first, it
// returns the last error.
func (n datanodePool) awaitReachable(ctx context.Context, to conns.Node) error {
	var refused error
	for attempt := 1; ; attempt++ {
		conn, err := n.Get(to)
		if err != nil {
			return err
		}
		// Treat any response as success, because even an Unimplemented error proves that the
		// connection works.
		_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		switch status.Code(err) {
		case codes.Unavailable:
			refused = err
		case codes.DeadlineExceeded, codes.Canceled:
			return cmp.Or(refused, err)
		default:
			return nil
		}
		if sleepBeforeRetry(ctx, attempt) != nil {
			return refused
		}
	}
}
