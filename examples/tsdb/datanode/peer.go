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

// newPeerPool returns the pool of connections to other datanodes.
func (s *Service) newPeerPool(c ServiceConfig) *conns.Pool {
	options := s.security.DialOptions()
	if c.Network != nil {
		options = s.security.DialOptionsWithDialer(c.Network.Dial)
	}
	var onWrongNode func(metasrv.NodeID, string, error)
	if c.Client != nil {
		onWrongNode = c.Client.ReportWrongNode
	}
	return conns.New(conns.Config{
		Cluster:     s.store.ClusterID,
		OnWrongNode: onWrongNode,
		Options: append(options,
			grpc.WithNoProxy(),              // ignore HTTPS_PROXY inside the cluster
			grpc.WithDisableServiceConfig(), // skip DNS service config lookups
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)),
			// Use keepalive, so that a replica copy to a hung datanode fails and frees its
			// concurrency slot.
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
			// Reconnect quickly, because writes fail while an in-sync follower is unreachable.
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
				MinConnectTimeout: 2 * time.Second,
			}),
		),
		OnOpen: func(to conns.Node, c *grpc.ClientConn) { s.spawn(func() { s.watchConnection(to, c) }) },
	})
}

// peerClient returns a gRPC client for the datanode p.
func (s *Service) peerClient(p *metasrvpb.Peer) (tsdbpb.DatanodeClient, error) {
	c, err := s.peers.Get(conns.NodeFromPeer(p))
	if errors.Is(err, conns.ErrClosed) {
		return nil, metasrv.ErrNotReady.With("node %s is stopping", s.node)
	}
	if err != nil {
		return nil, err
	}
	return tsdbpb.NewDatanodeClient(c), nil
}

// watchConnection re-probes the logs of all followers on the remote node whenever c reconnects. The
// node may have restarted from an older copy of its disk. Without a probe, the leader of an idle
// region would not notice the lost writes.
func (s *Service) watchConnection(to conns.Node, c *grpc.ClientConn) {
	for state := c.GetState(); state != connectivity.Shutdown && c.WaitForStateChange(s.ctx, state); {
		state = c.GetState()
		switch state {
		case connectivity.Idle, connectivity.Shutdown: // reconnect if followers are there
			if !s.forEachFollowerOn(to, func(*follower) {}) {
				continue
			}
			if current, err := s.peers.Get(to); err == nil {
				current.Connect()
			}
		case connectivity.Ready:
			s.forEachFollowerOn(to, (*follower).resetProgress)
		}
	}
}

// forEachFollowerOn visits the regions that this node leads, and calls fn for each follower on the
// given remote node. It reports whether it found any.
func (s *Service) forEachFollowerOn(to conns.Node, fn func(*follower)) (found bool) {
	for _, g := range s.allRegions() {
		l := g.leadership()
		if l == nil {
			continue
		}
		l.mu.Lock()
		for _, f := range l.followers {
			if conns.NodeFromPeer(f.peer) == to {
				found = true
				fn(f)
			}
		}
		l.mu.Unlock()
	}
	return found
}
