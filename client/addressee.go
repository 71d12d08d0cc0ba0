package client

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The gRPC metadata keys that identify the target datanode of a request. The values are decimal.
const (
	clusterIDMetadataKey = "metasrv-cluster-id"
	nodeIDMetadataKey    = "metasrv-node-id"
)

// Addressee identifies the datanode that a request is meant for. A network address is not enough,
// because it can be reassigned to another datanode. That datanode may even be in another cluster,
// where the same region id refers to other rows. Callers attach the Addressee with DialOption, and
// datanodes verify it with ServerOptions.
type Addressee struct {
	// Cluster returns the id of the cluster, or 0 while it is unknown. Use Client.ClusterID in a
	// frontend, and HeartbeatTask.ClusterID in a datanode.
	Cluster func() uint64
	Node    metasrv.NodeID
}

// DialOption returns an option that attaches the Addressee to every request on a connection. If a
// request fails and IsWrongNode(err) is true, close the connection and redial, so that the host
// name is resolved again. Also call Client.ReportWrongNode.
func (a Addressee) DialOption() grpc.DialOption {
	return grpc.WithPerRPCCredentials(addresseeCredentials(a))
}

// addresseeCredentials adds an Addressee to the metadata of requests.
type addresseeCredentials Addressee

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (a addresseeCredentials) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{clusterIDMetadataKey: strconv.FormatUint(a.Cluster(), 10), nodeIDMetadataKey: strconv.FormatUint(uint64(a.Node), 10)}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. It returns false, because the
// cluster id and the node id are not secret.
func (addresseeCredentials) RequireTransportSecurity() bool { return false }

// ServerOptions returns interceptors for the gRPC server of the datanode that the Addressee
// identifies. They reject requests meant for another datanode. Requests without addressee metadata
// are accepted.
func (a Addressee) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := a.checkIncomingMetadata(ctx); err != nil {
				return nil, err
			}
			return handler(ctx, request)
		}),
		grpc.ChainStreamInterceptor(func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := a.checkIncomingMetadata(stream.Context()); err != nil {
				return err
			}
			return handler(service, stream)
		}),
	}
}

// Check returns metasrv.ErrWrongNode if the given cluster id and node id don't match the Addressee.
// An id of 0 is a wildcard. If the node id matches but the datanode's cluster id is still unknown,
// Check returns metasrv.ErrNotReady. Check is for datanodes that don't use gRPC.
func (a Addressee) Check(cluster uint64, node metasrv.NodeID) error {
	if err := a.mismatchError(cluster, node); err != nil {
		return err
	}
	return nil
}

func (a Addressee) mismatchError(cluster uint64, node metasrv.NodeID) *metasrv.Error {
	own := a.Cluster()
	switch {
	case (cluster == 0 || cluster == own) && (node == 0 || node == a.Node):
		return nil
	case own == 0 && node == a.Node: // probably the right datanode, but still starting
		return metasrv.ErrNotReady.With("node %s has not registered yet", node)
	case own == 0:
		return metasrv.ErrWrongNode.With("the request is for node %s of cluster %d, but node %s has this address, and has not registered yet", node, cluster, a.Node)
	}
	return metasrv.ErrWrongNode.With("the request is for node %s of cluster %d, but node %s of cluster %d has this address", node, cluster, a.Node, own)
}

// checkIncomingMetadata returns a gRPC status error if the metadata in ctx is malformed or
// identifies another datanode.
func (a Addressee) checkIncomingMetadata(ctx context.Context) error {
	var ids [2]uint64
	for i, key := range [...]string{clusterIDMetadataKey, nodeIDMetadataKey} {
		for _, value := range metadata.ValueFromIncomingContext(ctx, key) {
			var err error
			if ids[i], err = strconv.ParseUint(value, 10, 64); err != nil {
				return toGRPCStatus(codes.InvalidArgument, metasrv.InvalidArgument("", "the metadata %s is %q, which is not a decimal number", key, value)).Err()
			}
		}
	}
	if err := a.mismatchError(ids[0], metasrv.NodeID(ids[1])); err != nil {
		return toGRPCStatus(codes.Unavailable, err).Err()
	}
	return nil
}

// IsWrongNode reports whether err means that a request reached the wrong datanode.
func IsWrongNode(err error) bool { return err != nil && Reason(err) == metasrv.ErrWrongNode.Reason }

// ReportWrongNode reports to metasrv that addr leads to a datanode other than node, so that the
// health status shows the problem. It does nothing unless IsWrongNode(err) is true. It doesn't
// block: the client's HeartbeatTask sends the report with its next heartbeat.
func (c *Client) ReportWrongNode(node metasrv.NodeID, addr string, err error) {
	if IsWrongNode(err) {
		c.wrongAddresses.add(&metasrvpb.WrongAddress{Peer: &metasrvpb.Peer{Id: uint64(node), Addr: addr}, Error: status.Convert(err).Message()})
	}
}

// maxWrongAddresses is the maximum number of ReportWrongNode reports in one heartbeat.
const maxWrongAddresses = 16

// wrongAddressQueue queues ReportWrongNode reports for the next heartbeat, at most one per
// datanode.
type wrongAddressQueue struct {
	mu      sync.Mutex
	reports []wrongAddressReport
}

type wrongAddressReport struct {
	*metasrvpb.WrongAddress
	reportedAt time.Time
}

func (w *wrongAddressQueue) add(report *metasrvpb.WrongAddress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reports = slices.DeleteFunc(w.reports, func(r wrongAddressReport) bool { return r.GetPeer().GetId() == report.GetPeer().GetId() })
	if len(w.reports) < maxWrongAddresses {
		w.reports = append(w.reports, wrongAddressReport{report, time.Now()})
	}
}

// drain removes all reports, and returns those that are not older than maxAge.
func (w *wrongAddressQueue) drain(maxAge time.Duration) (reports []*metasrvpb.WrongAddress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.reports {
		if time.Since(r.reportedAt) <= maxAge {
			reports = append(reports, r.WrongAddress)
		}
	}
	w.reports = nil
	return reports
}
