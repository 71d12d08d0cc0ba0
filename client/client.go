package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/client/internal/transfer"
)

// Client sends calls to the metasrv leader, and finds the new leader after an election. It is safe
// for concurrent use. It implements grpc.ClientConnInterface, so generated stubs work with it.
type Client struct {
	cfg      Config
	members  *memberTracker
	conns    *connPool
	token    *tokenSource
	sessions *sessionManager
	// claimSessions assigns request ids to lock and election requests, which can block for a long
	// time. They use a separate session, because the cluster retains a session's results from its
	// oldest unfinished request onward.
	claimSessions *sessionManager
	identities    clusterIdentityTracker

	wrongAddresses wrongAddressQueue
	watches        openWatches
	leaderChecks   leaderChecks

	// baseCtx is cancelled by Close, which aborts all calls.
	baseCtx context.Context
	cancel  context.CancelFunc

	mu     sync.Mutex // keeps calls from starting during Close
	closed bool
	calls  sync.WaitGroup

	refresher memberRefresher
}

var _ grpc.ClientConnInterface = (*Client)(nil)

var errClosed = status.Error(codes.Canceled, "client is closed")

// New returns a client. It does not wait for the network: if the cluster can't be reached, the
// first call fails. New returns an error if Config.Validate does, if the files of Config.TLS or
// Config.TokenFile can't be read, or if the dial options conflict.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("client config: %w", err)
	}
	cfg = cfg.withDefaults()
	c := &Client{cfg: cfg, members: newMemberTracker(cfg)}
	var err error
	if c.token, err = newTokenSource(cfg.Token, cfg.TokenFile, cfg.Logger); err != nil {
		return nil, fmt.Errorf("client config: %w", err)
	}
	if c.conns, err = newConnPool(cfg, c.token, c.members); err != nil {
		return nil, err
	}
	c.sessions = newSessionManager(c.openSession)
	c.claimSessions = newSessionManager(c.openSession)
	c.identities.logger, c.identities.onChange = cfg.Logger, func() {
		c.sessions.dropCurrent()
		c.claimSessions.dropCurrent()
		c.members.resetListVersion()
	}
	c.baseCtx, c.cancel = context.WithCancel(context.Background())
	c.members.requestRefresh = func() { c.refreshMembers(true) }
	_, release, err := c.conns.acquire(cfg.Endpoints[0])
	if err != nil {
		c.cancel()
		return nil, err
	}
	release()
	return c, nil
}

// Router returns a stub for the Router service.
func (c *Client) Router() metasrvpb.RouterClient { return metasrvpb.NewRouterClient(c) }

// Catalog returns a stub for the Catalog service.
func (c *Client) Catalog() metasrvpb.CatalogClient { return metasrvpb.NewCatalogClient(c) }

// Store returns a stub for the Store service.
func (c *Client) Store() metasrvpb.StoreClient { return metasrvpb.NewStoreClient(c) }

// Locks returns a stub for the Lock service. For locks with automatic renewal, use OpenHolder.
func (c *Client) Locks() metasrvpb.LockClient { return metasrvpb.NewLockClient(c) }

// Election returns a stub for the Election service. For automatic renewal, use OpenHolder.
func (c *Client) Election() metasrvpb.ElectionClient { return metasrvpb.NewElectionClient(c) }

// Cluster returns a stub for the Cluster service. ClusterOf returns a stub for a single member.
func (c *Client) Cluster() metasrvpb.ClusterClient { return metasrvpb.NewClusterClient(c) }

// Maintenance returns a stub for the Maintenance service, which handles membership and snapshots.
func (c *Client) Maintenance() metasrvpb.MaintenanceClient { return metasrvpb.NewMaintenanceClient(c) }

// Scheduler returns a stub for the Scheduler service, which exposes scheduling decisions and
// settings.
func (c *Client) Scheduler() metasrvpb.SchedulerClient { return metasrvpb.NewSchedulerClient(c) }

// TableBackups returns a stub for the TableBackups service. To back up and restore tables, use
// package tablebackup.
func (c *Client) TableBackups() metasrvpb.TableBackupsClient {
	return metasrvpb.NewTableBackupsClient(c)
}

// Heartbeat returns a stub for the Heartbeat service. Nodes should use HeartbeatTask.
func (c *Client) Heartbeat() metasrvpb.HeartbeatClient { return metasrvpb.NewHeartbeatClient(c) }

// Leader returns the last known address of the metasrv leader, or an empty string.
func (c *Client) Leader() string { return c.members.knownLeader() }

// ClusterID returns the id of the cluster, or 0 before its first response.
func (c *Client) ClusterID() uint64 { return c.identities.clusterID() }

// ClusterIncarnation returns the cluster's incarnation from the latest responses. It changes with
// each restore, recovery or rebuild, and is 0 before the first of them.
func (c *Client) ClusterIncarnation() uint64 { return c.identities.incarnation() }

// closeSessionTimeout limits the time for closing a session. A session that is not closed expires
// later.
const closeSessionTimeout = 500 * time.Millisecond

// Close cancels all calls and streams, waits for them, and then closes the sessions and the
// connections. Later calls fail with the code Canceled.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.mu.Unlock()

	c.cancel()
	c.refresher.stop()
	c.calls.Wait()
	for _, opened := range []*sessionManager{c.sessions, c.claimSessions} {
		if s := opened.current.Load(); s != nil {
			c.sendCloseSession(context.Background(), s)
		}
	}
	return c.conns.close()
}

// closeSessionAsync closes an unused session in the background. It does nothing if the client is
// closed.
func (c *Client) closeSessionAsync(s *session) {
	ctx, done, err := c.beginCall(context.Background())
	if err != nil {
		return
	}
	go func() {
		defer done()
		c.sendCloseSession(ctx, s)
	}()
}

// sendCloseSession sends CloseSession for s. It ignores errors, because the session expires anyway.
func (c *Client) sendCloseSession(ctx context.Context, s *session) {
	ctx, cancel := context.WithTimeout(ctx, closeSessionTimeout)
	defer cancel()
	_ = c.runWithRetries(ctx, &unaryCall{
		method:      metasrvpb.Cluster_CloseSession_FullMethodName,
		retryPolicy: retryIdempotent,
		request:     &metasrvpb.CloseSessionRequest{Session: s.id},
		reply:       &metasrvpb.CloseSessionResponse{},
	})
}

// beginCall registers a call, so that Close waits for it. The returned context derives from ctx,
// and is also cancelled by done and by Close.
func (c *Client) beginCall(ctx context.Context) (_ context.Context, done func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, errClosed
	}
	c.calls.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.baseCtx, func() { cancel(errClosed) })
	return ctx, sync.OnceFunc(func() {
		stop()
		cancel(nil)
		c.calls.Done()
	}), nil
}

// Invoke executes a unary RPC. It sends the RPC to the metasrv leader, with two exceptions: any
// member may respond to a stale read, and Config.ReadFrom selects the members for linearizable
// reads.
//
// Invoke retries until the RPC succeeds, is permanently refused, or ctx ends. If ctx has no
// deadline, the timeout is Config.CallTimeout. Writes are executed at most once, because each gets
// a request id unless the caller has set one. Store writes that are safe to repeat get no id; see
// Once. Invoke does not modify args. Errors are of type *Error.
//
// If the process has set a tracer provider with otel.SetTracerProvider, the call and each of its
// attempts get a span, and the spans of the cluster belong to the same trace.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) (err error) {
	request, ok := args.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal, "%s: request is a %T, not a protobuf message", method, args)
	}
	ctx, span := traceCall(ctx, method)
	defer func() { endSpan(span, err) }()
	ctx, done, err := c.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	kind := retryPolicyOf(method, request, opts)
	k := &unaryCall{
		method:        method,
		retryPolicy:   kind,
		routingPolicy: c.routingPolicyOf(method, kind, request),
		request:       request,
		large:         transfer.IsLarge(proto.Size(request)),
		reply:         reply,
		opts:          opts,
	}
	ctx, cancel := c.limitCall(ctx, k)
	defer cancel()
	if k.retryPolicy == retryWithRequestID && headerOf(request).GetRequestId() == nil {
		return c.runAtMostOnce(ctx, k)
	}
	return c.runWithRetries(ctx, k)
}

// limitCall applies Config.CallTimeout if ctx has no deadline.
func (c *Client) limitCall(ctx context.Context, k *unaryCall) (context.Context, context.CancelFunc) {
	timeout := c.cfg.CallTimeout
	if k.method == metasrvpb.Maintenance_EndQuarantine_FullMethodName && timeout == DefaultCallTimeout {
		timeout = time.Minute // the call may wait for the leases from before a restore
	}
	return transfer.WithDefaultTimeout(ctx, timeout)
}

// NewStream opens a stream to the metasrv leader. A server-streaming RPC goes to any member if its
// header asks for a stale read.
//
// A server-streaming RPC, such as a watch, is retried on other members until the first response
// arrives. After that, and for all other streams, an error terminates the stream. If the error
// contains the leader's address, the client opens the next stream there.
func (c *Client) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if !desc.ClientStreams {
		return c.newWatchStream(ctx, desc, method, opts)
	}
	return c.newNonRetryingStream(ctx, desc, method, opts)
}

// openSession calls the OpenSession RPC and returns the new session's id.
func (c *Client) openSession(ctx context.Context) (uint64, error) {
	reply := &metasrvpb.OpenSessionResponse{}
	err := c.runWithRetries(ctx, &unaryCall{
		method:      metasrvpb.Cluster_OpenSession_FullMethodName,
		retryPolicy: retryIdempotent,
		request:     &metasrvpb.OpenSessionRequest{},
		reply:       reply,
	})
	if err != nil {
		return 0, err
	}
	return reply.GetSession(), nil
}
