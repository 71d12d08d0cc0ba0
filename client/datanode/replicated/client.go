package replicated

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/internal/deadline"
	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/client/tablebackup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// retryTime is how long a call begins new attempts. All attempts of a write must find its id.
const retryTime = writeids.Lifetime / 2

// writeIDBytes is the length of the random id of a write.
const writeIDBytes = 16

// Client is the frontend for the datanodes of this package. Its tables are in the default schema,
// unless it is a result of InSchema. Its calls retry until their context is done, or for 30 s. An
// attempt whose bytes flow may take longer than that. It is safe for concurrent use.
type Client struct {
	catalog, schema string

	metrics  *clientMetrics
	metasrv  *client.Client
	frontend *frontend.Frontend
	nodes    *conns.Pool
	writes   *callstream.Client
	clocks   *nodeClocks
	backups  *tablebackup.Client

	readThrottle, writeThrottle *throttle
}

// Close closes all connections.
func (c *Client) Close() error {
	c.frontend.Close()
	c.writes.Close()
	return errors.Join(c.backups.Close(), c.nodes.Close(), c.metasrv.Close())
}

// Metasrv returns the client of metasrv, for the calls that Client lacks.
func (c *Client) Metasrv() *client.Client { return c.metasrv }

// Write returns the result of StateMachine.Apply in the region of key. It retries for at most 30 s.
// After an error other than ErrRefused and client.ErrThrottled, the write may still take effect.
func (c *Client) Write(ctx context.Context, table, key string, value []byte) (result []byte, err error) {
	return c.WriteWithSchema(ctx, table, key, fixed(value))
}

// Encoder returns a value or a query for the table's schema s. It is called again if a column is
// dropped or renamed meanwhile. Its error ends the request as metasrv.ErrInvalidArgument.
type Encoder func(s *metasrvpb.TableSchema) ([]byte, error)

func fixed(data []byte) Encoder {
	return func(*metasrvpb.TableSchema) ([]byte, error) { return data, nil }
}

// WriteWithSchema is like Write. A SchemaMachine applies the value under the schema that encode
// got, or under a later one that has only added columns or changed options.
func (c *Client) WriteWithSchema(ctx context.Context, table, key string, encode Encoder) (result []byte, err error) {
	return c.WriteWithSchemaAndVersion(ctx, table, key, encode, 0)
}

// WriteWithVersion is like Write for a value that needs at least the given data version. While the
// region has a lower one, it returns ErrDataVersion, and the write has no effect.
func (c *Client) WriteWithVersion(ctx context.Context, table, key string, value []byte, dataVersion uint32) (result []byte, err error) {
	return c.WriteWithSchemaAndVersion(ctx, table, key, fixed(value), dataVersion)
}

// WriteWithSchemaAndVersion combines WriteWithSchema and WriteWithVersion.
func (c *Client) WriteWithSchemaAndVersion(ctx context.Context, table, key string, encode Encoder, dataVersion uint32) (result []byte, err error) {
	ctx, cancel := transfer.WithSoftTimeout(ctx, retryTime)
	defer cancel()
	id := make([]byte, writeIDBytes)
	rand.Read(id)
	stamps := writeStamps{clocks: c.clocks, began: time.Now()}
	err = c.do(ctx, c.writeThrottle, table, key, encode, func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, value []byte) error {
		if err := checkSize(len(key) + len(value)); err != nil {
			return err
		}
		request := &datanodepb.WriteRequest{Route: route, Key: []byte(key), Value: value, WriteId: id, BeganMs: stamps.next(route.GetNodeId())}
		requireDataVersion(request, dataVersion)
		resp := &datanodepb.WriteResponse{}
		c.metrics.writes.attempts.Inc()
		err := explainVersionRefusal(request, c.writes.Invoke(ctx, conn, request, resp))
		result = resp.GetResult()
		return stamps.check(request, explainLargeResult(err, request, ErrResultLost))
	})
	c.metrics.writes.observe(stamps.began, err)
	return result, err
}

// Read returns the result of StateMachine.Query in the region of key. It waits for a slow query
// until ctx is done, or for 30 s if ctx has no deadline. The query's context then ends too.
func (c *Client) Read(ctx context.Context, table, key string, query []byte) (value []byte, err error) {
	return c.ReadWithSchema(ctx, table, key, fixed(query))
}

// ReadWithSchema is like Read, with the guarantee of WriteWithSchema.
func (c *Client) ReadWithSchema(ctx context.Context, table, key string, encode Encoder) (value []byte, err error) {
	ctx, cancel := transfer.WithDefaultTimeout(frontend.AsRead(ctx), retryTime)
	defer cancel()
	began := time.Now()
	err = c.do(ctx, c.readThrottle, table, key, encode, reader(&c.metrics.reads, key, false, &value))
	c.metrics.reads.observe(began, err)
	return value, err
}

// reader returns an attempt of a read, which stores its result in value.
func reader(metrics *callMetrics, key string, allowFollower bool, value *[]byte) nodeCall {
	return func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, query []byte) error {
		metrics.attempts.Inc()
		request := &datanodepb.ReadRequest{Route: route, Key: []byte(key), Query: query, AllowFollower: allowFollower, AwaitsSlowQuery: true}
		resp, err := datanodepb.NewDatanodeClient(conn).Read(ctx, request)
		*value = resp.GetValue()
		return explainLargeResult(err, request, ErrRefused)
	}
}

// followerTimeout is how long ReadFromFollower waits before it asks the leader, unless the
// follower runs a slow query for it.
const followerTimeout = time.Second

// ReadFromFollower is like Read, but asks a follower first. That relieves the leader, and works
// during a failover. It is not linearizable: a follower that has not noticed its removal from the
// in-sync set returns old values.
//
// It prefers the followers in the client's zone: see NewClient and frontend.Frontend.TryFollower.
func (c *Client) ReadFromFollower(ctx context.Context, table, key string, query []byte) (value []byte, err error) {
	limited, cancel := transfer.WithDefaultTimeout(ctx, retryTime)
	defer cancel()
	began := time.Now()
	attempt, cancelAttempt := transfer.Attempt(limited, followerTimeout)
	send := c.sender(c.readThrottle, fixed(query), reader(&c.metrics.followerReads, key, true, &value))
	err = c.frontend.TryFollower(attempt, c.tableName(table), frontend.Key(key), send)
	cancelAttempt()
	c.metrics.followerReads.observe(began, err)
	if err == nil || errors.Is(err, ErrRefused) || errors.Is(err, client.ErrThrottled) {
		return value, err
	}
	if transfer.MeterOf(attempt).Working() && deadline.Reached(limited) { // the leader would be as slow
		return nil, fmt.Errorf("%w: %w", cmp.Or(ctx.Err(), context.DeadlineExceeded), err)
	}
	return c.Read(ctx, table, key, query)
}

// nodeCall is one attempt of a request, with the result of its Encoder.
type nodeCall func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, data []byte) error

func (c *Client) do(ctx context.Context, t *throttle, table, key string, encode Encoder, call nodeCall) error {
	return c.frontend.DoWithSchema(ctx, c.tableName(table), frontend.Key(key), c.sender(t, encode, call))
}

// connect returns the connection to a node, or an error if it is known to be down. A failed call
// would not prove that nothing was sent.
func (c *Client) connect(ctx context.Context, to *metasrvpb.Peer) (*grpc.ClientConn, error) {
	conn, err := c.nodes.Get(conns.NodeFromPeer(to))
	if err == nil && conn.GetState() == connectivity.TransientFailure {
		err = c.nodes.Ping(ctx, to) // fails at once, with the cause
	}
	return conn, err
}

// sender returns the function that makes the attempts of one request.
func (c *Client) sender(t *throttle, encode Encoder, call nodeCall) frontend.SchemaSender {
	mayBeStored := false
	return func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route, s *metasrvpb.TableSchema) error {
		if err := t.admit(route, mayBeStored); err != nil {
			return err
		}
		data, err := encode(s)
		if err != nil {
			return metasrv.ErrInvalidArgument.With("%v", err)
		}
		conn, err := c.connect(ctx, to)
		if err != nil {
			return frontend.NotSent(err)
		}
		err = call(ctx, conn, route, data)
		if err == nil {
			return nil
		}
		if throttled, ok := client.AsThrottled(err); ok {
			t.backOff(route, throttled, mayBeStored)
			return throttled
		}
		mayBeStored = t == c.writeThrottle
		for _, known := range []*metasrv.Error{ErrRefused, ErrResultLost, ErrDataVersion, ErrKeyChanged, metasrv.ErrNodeLacksAbility} {
			if client.Reason(err) == known.Reason {
				refusal := status.Convert(err)
				return WithCode(codeIn(refusal), known.With("%s", refusal.Message()))
			}
		}
		return err
	}
}
