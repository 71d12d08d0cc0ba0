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

	"github.com/metasrv/metasrv/examples/tsdb/internal/conns"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// connectTimeout is how long the creation of a table tries to connect to a datanode.
	connectTimeout = 2 * time.Second
	// reconnectTimeout is how long it tries to connect to a datanode that an earlier creation could
	// not reach.
	reconnectTimeout = 200 * time.Millisecond
)

// unreachable maps the ids of unreachable datanodes to an explanation.
type unreachable map[uint64]string

// String returns the explanations of all datanodes in one line.
func (u unreachable) String() string {
	why := make([]string, 0, len(u))
	for _, id := range slices.Sorted(maps.Keys(u)) {
		why = append(why, u[id])
	}
	return strings.Join(why, "; ")
}

// ids returns the ids of the datanodes, sorted.
func (u unreachable) ids() []uint64 { return slices.Sorted(maps.Keys(u)) }

// explain adds the unreachable datanodes to the error of a creation that excluded them.
func (u unreachable) explain(err error) error {
	if err == nil || len(u) == 0 {
		return err
	}
	return fmt.Errorf("%w; %s", err, u)
}

// unreachableCache remembers the datanodes that could not be reached. So later creations don't wait
// for them as long again.
type unreachableCache struct {
	mu    sync.Mutex
	peers map[uint64]*metasrvpb.Peer
}

// update records which of the peers can't be reached.
func (l *unreachableCache) update(peers []*metasrvpb.Peer, found unreachable) {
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

func (l *unreachableCache) list() []*metasrvpb.Peer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.peers))
}

// findUnreachable tries to connect to the datanodes. It returns the datanodes that it could not
// reach within the limit.
func (c *Cluster) findUnreachable(ctx context.Context, peers []*metasrvpb.Peer, limit time.Duration) unreachable {
	attempts, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found := unreachable{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, p := range peers {
		asked.Go(func() {
			if err := c.nodes.reach(attempts, conns.Of(p)); err != nil {
				mu.Lock()
				defer mu.Unlock()
				found[p.GetId()] = fmt.Sprintf("datanode %d can't be reached at %s: %v", p.GetId(), p.GetAddr(), readable(err))
			}
		})
	}
	asked.Wait()
	if ctx.Err() != nil { // the caller has given up, which says nothing about the datanodes
		return unreachable{}
	}
	c.unreachable.update(peers, found)
	return found
}

// reach waits for a connection to a node. If ctx ends first, it returns the last error.
func (n nodes) reach(ctx context.Context, to conns.Node) error {
	var refused error
	for attempt := 1; ; attempt++ {
		conn, err := n.Get(to)
		if err != nil {
			return err
		}
		// Any response shows that the connection works, even if the datanode doesn't know the
		// health service.
		_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		switch status.Code(err) {
		case codes.Unavailable:
			refused = err
		case codes.DeadlineExceeded, codes.Canceled:
			return cmp.Or(refused, err)
		default:
			return nil
		}
		if pause(ctx, attempt) != nil {
			return refused
		}
	}
}
