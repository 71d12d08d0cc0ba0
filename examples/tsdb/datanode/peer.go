package datanode

import (
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/conns"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// newPeers returns the pool of connections to other datanodes.
func (s *Service) newPeers(c ServiceConfig) *conns.Pool {
	options := s.security.DialOptions()
	if c.Network != nil {
		options = s.security.DialOptionsOver(c.Network.Dial)
	}
	var onWrongNode func(metasrv.NodeID, string, error)
	if c.Client != nil {
		onWrongNode = c.Client.ReportWrongNode
	}
	return conns.New(conns.Config{
		Cluster:     s.store.ClusterID,
		OnWrongNode: onWrongNode,
		Options: append(options,
			grpc.WithNoProxy(),              // a proxy in the environment is for external servers
			grpc.WithDisableServiceConfig(), // DNS is used for addresses only
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
			// A datanode that hangs doesn't close its connections. Without keepalive, a copy to it
			// would occupy one of the maxCopies slots for ever.
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
			// Writes fail while a follower is away, so its return must be noticed soon.
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
				MinConnectTimeout: 2 * time.Second,
			}),
		),
		Opened: func(to conns.Node, c *grpc.ClientConn) { s.spawn(func() { s.watchConnection(to, c) }) },
	})
}

// peer returns a client of another datanode.
func (s *Service) peer(p *metasrvpb.Peer) (tsdbpb.DatanodeClient, error) {
	c, err := s.peers.Get(conns.Of(p))
	if errors.Is(err, conns.ErrClosed) {
		return nil, metasrv.ErrNotReady.With("node %s is stopping", s.node)
	}
	if err != nil {
		return nil, err
	}
	return tsdbpb.NewDatanodeClient(c), nil
}

// watchConnection watches a connection. Whenever it is established, the region leaders on this
// node ask the followers at its other end where their logs end. Their process may have restarted on
// an older copy of its disk, and in a region without writes nobody would notice.
func (s *Service) watchConnection(to conns.Node, c *grpc.ClientConn) {
	for state := c.GetState(); state != connectivity.Shutdown && c.WaitForStateChange(s.ctx, state); {
		state = c.GetState()
		switch state {
		case connectivity.Idle, connectivity.Shutdown: // without a call for a long time
			if !s.followersAt(to, func(*follower) {}) {
				continue
			}
			if current, err := s.peers.Get(to); err == nil {
				current.Connect()
			}
		case connectivity.Ready:
			s.followersAt(to, (*follower).resetProgress)
		}
	}
}

// followersAt calls fn for each follower on a node to which a region leader on this node
// replicates. It reports whether there are any.
func (s *Service) followersAt(to conns.Node, fn func(*follower)) (found bool) {
	for _, g := range s.allRegions() {
		l := g.leadership()
		if l == nil {
			continue
		}
		l.mu.Lock()
		for _, f := range l.followers {
			if conns.Of(f.peer) == to {
				found = true
				fn(f)
			}
		}
		l.mu.Unlock()
	}
	return found
}
