package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/query"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
)

var (
	// errNoResponse means that a datanode has not accepted a query in time.
	errNoResponse = status.Error(codes.Unavailable, "no response in time")
	// errUnverified means that a follower has accepted a query without routing.UpToDateHeader.
	errUnverified = status.Error(codes.FailedPrecondition, "the follower may lack rows, because it or its leader runs an earlier release")
)

type responses = query.Receiver[*tsdbpb.QueryResponse]

// replicaRead is a query to one replica.
type replicaRead struct {
	region  *client.Region
	replica client.Endpoint
	stream  tsdbpb.Datanode_QueryClient
	kit     *frontend.Frontend
}

// open sends request, and waits until the replica has accepted it. The caller must cancel ctx.
func (r *replicaRead) open(ctx context.Context, c *Cluster, request *tsdbpb.QueryRequest) error {
	node, err := c.nodes.datanode(r.replica)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	limit := time.AfterFunc(c.cfg.AnswerTimeout, cancel)
	var header metadata.MD
	if r.stream, err = node.Query(ctx, request); err == nil {
		header, err = r.stream.Header()
	}
	if !limit.Stop() {
		return errNoResponse
	}
	if err != nil {
		return err
	}
	if header == nil { // the stream has ended, and Recv returns its status
		if _, err := r.stream.Recv(); !errors.Is(err, io.EOF) {
			return err
		}
	}
	if r.replica != r.region.Leader && len(header.Get(routing.UpToDateHeader)) == 0 {
		return errUnverified
	}
	return nil
}

// Recv implements query.Receiver.
func (r *replicaRead) Recv() (*tsdbpb.QueryResponse, error) {
	resp, err := r.stream.Recv()
	return resp, r.annotate(err)
}

// annotate records err, and names the replica in it.
func (r *replicaRead) annotate(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	if throttled, ok := client.AsThrottled(err); ok {
		return throttled
	}
	r.kit.RecordError(r.region.ID, r.replica, err)
	return fmt.Errorf("read of region %s on node %s at %s: %w", r.region.ID, r.replica.NodeID, r.replica.Addr, err)
}
