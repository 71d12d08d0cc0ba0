package datanode

import (
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/conns"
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
		),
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
