// Package tablebackup backs up the rows of tables to a folder or a bucket, and restores them as new
// tables. The rows pass through the calling process, which needs the role admin. The datanodes must
// offer the gRPC service Backup, as all programs on package replicated do.
//
//   - Client.Backup and Client.Restore need a cluster.
//   - The functions that list, verify and delete backups need only the Store.
//
// backup.OpenFiles returns the Store for a folder or an S3 bucket. docs/backup.md is the guide.
package tablebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// DefaultParallel is the default of Options.Parallel.
	DefaultParallel = 4
	// windowBytes is what a datanode may send ahead in one stream.
	windowBytes = 4 << 20
	// keepaliveTime is the time without data after which a connection is checked.
	keepaliveTime = 10 * time.Second
	// cleanupTimeout limits the work that follows a failure or an interruption.
	cleanupTimeout = 10 * time.Second
)

// ErrNotOffered means that a datanode lacks the gRPC service Backup.
var ErrNotOffered = errors.New("the datanode doesn't offer the service Backup")

// Options applies to backups and restores. Its zero value is valid.
type Options struct {
	// BytesPerSecond limits the rate of all regions together. 0: no limit.
	BytesPerSecond uint64
	// Parallel is the number of regions or replicas that are copied at a time. Each takes about
	// 25 MB of memory. The default is DefaultParallel.
	Parallel int
	// OnProgress is called after each step. The calls don't overlap, and must be quick. It may be
	// nil.
	OnProgress func(Progress)
	// OnWarning gets what an operator should know, although the work goes on. It may be nil.
	OnWarning func(message string)
}

func (o Options) parallel() int { return cmp.Or(max(0, o.Parallel), DefaultParallel) }

func (o Options) warn(format string, args ...any) {
	if o.OnWarning != nil {
		o.OnWarning(fmt.Sprintf(format, args...))
	}
}

// Client backs up and restores tables. It is safe for concurrent use.
type Client struct {
	metasrv  *client.Client
	frontend *frontend.Frontend
	nodes    *conns.Pool

	// mu guards the times of the current series of refusals that a starting cluster may give.
	mu                          sync.Mutex
	firstNotReady, lastNotReady time.Time
}

// New returns a Client. options apply to the connections to datanodes, which have no TLS by
// default: see nodetls.Dialer. Close the Client before c.
func New(c *client.Client, options ...grpc.DialOption) *Client {
	defaults := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime}),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(2 * windowBytes),
	}
	return &Client{
		metasrv:  c,
		frontend: frontend.NewWithConfig(c, frontend.Config{Routes: client.NewRouteCache(c)}), // it needs no watch
		nodes:    conns.New(conns.Config{Cluster: c.ClusterID, Options: append(defaults, options...)}),
	}
}

// Close closes the connections to datanodes.
func (c *Client) Close() error {
	c.frontend.Close()
	return c.nodes.Close()
}

// nodeError is the error of a call to a datanode.
type nodeError struct {
	region metasrv.RegionID
	node   client.Endpoint
	err    error
}

func (e *nodeError) Error() string {
	message := e.err.Error()
	if s, ok := status.FromError(e.err); ok {
		message = s.Message()
	}
	return fmt.Sprintf("region %s on node %s at %s: %s", e.region, e.node.NodeID, e.node.Addr, message)
}

func (e *nodeError) Unwrap() error { return e.err }

// callNode calls use with the service of a datanode. It returns a nodeError, unless the store has
// failed.
func (c *Client) callNode(region metasrv.RegionID, node client.Endpoint, use func(datanodepb.BackupClient) error) error {
	conn, err := c.nodes.Get(conns.Node{ID: node.NodeID, Addr: node.Addr})
	if err == nil {
		err = use(datanodepb.NewBackupClient(conn))
	}
	if _, isStore := errors.AsType[*FileError](err); err == nil || isStore {
		return err
	}
	if status.Code(err) == codes.Unimplemented {
		err = fmt.Errorf("%w. A program on package replicated has it from release 0.5.0 on; other datanodes need a backup tool of their own", ErrNotOffered)
	}
	return &nodeError{region, node, err}
}

func nameToProto(n metasrv.TableName) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: n.Catalog, SchemaName: n.Schema, TableName: n.Table}
}

func nameFromProto(n *metasrvpb.TableName) metasrv.TableName {
	return metasrv.TableName{Catalog: n.GetCatalogName(), Schema: n.GetSchemaName(), Table: n.GetTableName()}
}

// forCleanup returns a context that outlives ctx for a short time.
func forCleanup(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}

// shorten returns an error's text for a record of metasrv.
func shorten(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.200s", string([]rune(err.Error())))
}
