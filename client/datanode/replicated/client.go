package replicated

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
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
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/client/tablebackup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// retryTime is how long a call begins new attempts. All attempts of a write must find its id.
const retryTime = writeids.Lifetime / 2

// writeIDBytes is the length of the random id of a write.
const writeIDBytes = 16

// Client is the frontend for the datanodes of this package. Its tables are in the default schema.
// Its calls retry until their context is done, or for 30 s. An attempt whose bytes flow may take
// longer than that. It is safe for concurrent use.
type Client struct {
	metasrv  *client.Client
	frontend *frontend.Frontend
	nodes    *conns.Pool
	writes   *callstream.Client
	clocks   *nodeClocks
	backups  *tablebackup.Client

	readThrottle, writeThrottle *throttle
}

// NewClient returns a Client. options apply to the connections to datanodes. The client's zone is
// the label "zone" in METASRV_NODE_LABELS. Config.NewClient also takes it from flags and fields.
func NewClient(cfg client.Config, options ...grpc.DialOption) (*Client, error) {
	var own Config
	own.Metasrv = cfg
	own.DialOptions = options
	return own.NewClient()
}

// zone returns the label "zone" that a datanode with this configuration would have, or "".
func (c *Config) zone() string {
	completed, _ := c.Startup.WithEnvironment(c.Labels) // only a datanode needs valid labels
	return cmp.Or(completed.Labels["zone"], c.Labels["zone"])
}

func newClient(cfg client.Config, options []grpc.DialOption, streamWrites bool, zone string) (*Client, error) {
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	nodes, streamMethod := newPool(c, c.ClusterID, options), ""
	if streamWrites {
		streamMethod = datanodepb.Datanode_WriteStream_FullMethodName
	}
	return &Client{
		metasrv: c, frontend: frontend.NewWithConfig(c, frontend.Config{Pinger: nodes, Zone: zone}), nodes: nodes, clocks: &nodeClocks{},
		writes:       callstream.NewClient(datanodepb.Datanode_Write_FullMethodName, streamMethod, sendTimeout),
		readThrottle: &throttle{}, writeThrottle: &throttle{}, backups: tablebackup.New(c, options...),
	}, nil
}

// Close closes all connections.
func (c *Client) Close() error {
	c.frontend.Close()
	c.writes.Close()
	return errors.Join(c.backups.Close(), c.nodes.Close(), c.metasrv.Close())
}

// Metasrv returns the client of metasrv, for example to list or drop tables.
func (c *Client) Metasrv() *client.Client { return c.metasrv }

// CreateTable creates the table that frontend.KeyValueTable describes. It returns
// metasrv.ErrTableExists if the name is taken.
func (c *Client) CreateTable(ctx context.Context, table *metasrvpb.CreateRequest) error {
	return c.frontend.CreateTable(ctx, table, c.createReplica)
}

// CreateSharedTable is like CreateTable for the datanodes of RunShared. The table must not ask for
// more than one replica.
func (c *Client) CreateSharedTable(ctx context.Context, table *metasrvpb.CreateRequest) error {
	return shared.CreateTable(ctx, c.frontend, table, c.createReplica)
}

func (c *Client) createReplica(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	conn, err := c.nodes.Get(conns.NodeFromPeer(to))
	if err != nil {
		return nil, err
	}
	return datanodepb.NewDatanodeClient(conn).CreateReplica(ctx, request)
}

// ChangeTable is like client.RouteCache.ChangeTable. The datanodes need a SchemaMachine.
func (c *Client) ChangeTable(ctx context.Context, table string, changes ...*metasrvpb.TableChange) error {
	route, err := c.frontend.Routes().Fresh(ctx, frontend.TableName(table))
	if err == nil {
		_, err = c.frontend.Routes().ChangeTable(ctx, route, changes...)
	}
	return err
}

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
		err := explainVersionRefusal(request, c.writes.Invoke(ctx, conn, request, resp))
		result = resp.GetResult()
		return stamps.check(request, err)
	})
	return result, err
}

// Read returns the result of StateMachine.Query in the region of key.
func (c *Client) Read(ctx context.Context, table, key string, query []byte) (value []byte, err error) {
	return c.ReadWithSchema(ctx, table, key, fixed(query))
}

// ReadWithSchema is like Read, with the guarantee of WriteWithSchema.
func (c *Client) ReadWithSchema(ctx context.Context, table, key string, encode Encoder) (value []byte, err error) {
	ctx, cancel := transfer.WithDefaultTimeout(frontend.AsRead(ctx), retryTime)
	defer cancel()
	err = c.do(ctx, c.readThrottle, table, key, encode, func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, query []byte) error {
		resp, err := datanodepb.NewDatanodeClient(conn).Read(ctx, &datanodepb.ReadRequest{Route: route, Key: []byte(key), Query: query})
		value = resp.GetValue()
		return err
	})
	return value, err
}

// followerTimeout is how long ReadFromFollower waits before it asks the leader.
const followerTimeout = time.Second

// ReadFromFollower is like Read, but asks a follower first. That relieves the leader, and works
// during a failover. It is not linearizable: a follower that has not noticed its removal from the
// in-sync set returns old values.
//
// It prefers the followers in the client's zone: see NewClient and frontend.Frontend.TryFollower.
func (c *Client) ReadFromFollower(ctx context.Context, table, key string, query []byte) (value []byte, err error) {
	limited, cancel := context.WithTimeout(ctx, followerTimeout)
	defer cancel()
	err = c.frontend.TryFollower(limited, frontend.TableName(table), frontend.Key(key), c.sender(c.readThrottle, fixed(query),
		func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, query []byte) error {
			resp, err := datanodepb.NewDatanodeClient(conn).Read(ctx, &datanodepb.ReadRequest{Route: route, Key: []byte(key), Query: query, AllowFollower: true})
			value = resp.GetValue()
			return err
		}))
	if err == nil || errors.Is(err, ErrRefused) || errors.Is(err, client.ErrThrottled) {
		return value, err
	}
	return c.Read(ctx, table, key, query)
}

// nodeCall is one attempt of a request, with the result of its Encoder.
type nodeCall func(ctx context.Context, conn *grpc.ClientConn, route *datanode.Route, data []byte) error

func (c *Client) do(ctx context.Context, t *throttle, table, key string, encode Encoder, call nodeCall) error {
	return c.frontend.DoWithSchema(ctx, frontend.TableName(table), frontend.Key(key), c.sender(t, encode, call))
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
		for _, known := range []*metasrv.Error{ErrRefused, ErrResultLost, ErrDataVersion, metasrv.ErrNodeLacksAbility} {
			if client.Reason(err) == known.Reason {
				return known.With("%s", status.Convert(err).Message())
			}
		}
		return err
	}
}
