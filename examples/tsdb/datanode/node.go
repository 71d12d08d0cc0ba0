package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
	"github.com/metasrv/metasrv/examples/tsdb/processor"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// stopTimeout is how long a stopping datanode waits for requests in progress.
const stopTimeout = 10 * time.Second

// handshakeTimeout limits the handshake of a connection, for which even Stop would wait.
const handshakeTimeout = 5 * time.Second

// Config configures a datanode.
type Config struct {
	// NodeID must be unique in the cluster, and can't change for an existing data folder.
	NodeID metasrv.NodeID
	// Startup has the name, the labels and the probe address, and can let metasrv choose NodeID.
	Startup startup.Options
	// Listen is the address of the gRPC port, host:port.
	Listen string
	// Advertise is the address that frontends and other datanodes dial. The default is the address
	// that the datanode listens on.
	Advertise string
	// Metasrv lists the gRPC addresses of metasrv members.
	Metasrv []string
	// Client holds the certificates and the token for metasrv. The same certificates secure
	// connections with frontends and other datanodes; see Security.
	Client client.Config
	// AllowPlaintext permits incoming and outgoing plaintext connections alongside TLS. It is only
	// valid if certificates are configured.
	AllowPlaintext bool
	DataDir        string
	// Zone is a failure domain. It is sent as the label "zone" unless it is empty.
	Zone string
	// OpenReplicas is the maximum number of idle replicas whose files stay open. 0 selects the
	// default of store.Config.
	OpenReplicas int
	// Speed throttles reads and writes to this fraction of one CPU core. 0 means no throttling. See
	// package processor.
	Speed float64
	// Journal is the path of a file that logs each acknowledged or replicated write, for
	// consistency checkers. Empty disables the journal.
	Journal string
	// Interval is the initial heartbeat interval, which metasrv may override. 0 selects the client
	// library's default.
	Interval time.Duration
	Logger   *slog.Logger
	// Network replaces TCP for listening and for dialing other datanodes. To reach metasrv over a
	// simulated network, also set Client.DialOptions.
	Network Network
	// LeaseClock, if not nil, replaces the system clock for lease expiry in simulations.
	LeaseClock func() time.Duration
	// OnListen, if not nil, is called with the listen address once the gRPC server has started.
	OnListen func(addr string)
}

// Network abstracts listening and dialing, so that a datanode can run on a simulated network.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Validate checks the configuration. It returns an ErrInvalidArgument that identifies the first
// invalid field.
func (c Config) Validate() error {
	switch {
	case c.NodeID == 0 && !c.Startup.AutoID:
		return metasrv.InvalidArgument("node-id", "is missing, or 0")
	case c.DataDir == "":
		return metasrv.InvalidArgument("data-dir", "is missing")
	case len(c.Metasrv) == 0:
		return metasrv.InvalidArgument("metasrv", "names no member")
	case c.OpenReplicas < 0:
		return metasrv.InvalidArgument("open-replicas", "is negative")
	case c.Speed < 0 || c.Speed > 1 || math.IsNaN(c.Speed):
		return metasrv.InvalidArgument("speed", "is %g, but must be above 0, and 1 at most", c.Speed)
	}
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return metasrv.InvalidArgument("listen", "%q is not host:port", c.Listen)
	}
	if ip := net.ParseIP(host); c.Advertise == "" && (host == "" || ip.IsUnspecified()) {
		return metasrv.InvalidArgument("advertise", "is missing: others can't dial %q", c.Listen)
	}
	return nil
}

// Security loads the datanode's TLS certificates. It returns nil if TLS is off.
func (c Config) Security() (*security.Node, error) {
	host, _, _ := net.SplitHostPort(cmp.Or(c.Advertise, c.Listen)) // an empty host skips the name check
	return security.Open(security.Config{
		Role: security.Datanode, Node: c.NodeID, Host: host, Files: c.Client.TLS, AllowPlaintext: c.AllowPlaintext, Logger: c.Logger,
	})
}

// advertisedAddr returns the default advertise address, given the configured and the actually bound
// listen address. A host name is left unresolved, because its IP address may change.
func advertisedAddr(listen, boundAddr string) string {
	host, _, err := net.SplitHostPort(listen)
	_, port, failed := net.SplitHostPort(boundAddr) // the port that was chosen for port 0
	if err != nil || failed != nil || net.ParseIP(host) != nil {
		return boundAddr
	}
	return net.JoinHostPort(host, port)
}

// Run serves until ctx is done. It then hands its regions over, drains in-flight requests, closes
// the store and returns nil.
//
// Run returns an error if c is invalid, the data folder is locked (store.ErrLocked) or the port is
// in use. It also fails if metasrv rejects the node for one of these reasons:
//   - The folder belongs to another cluster (metasrv.ErrClusterMismatch), unless c.Startup is
//     Unattended.
//   - Another process has the node id (metasrv.ErrNodeIDTaken).
//   - The registration has ended (metasrv.ErrStaleIncarnation).
func Run(ctx context.Context, c Config) (err error) {
	if err := c.Validate(); err != nil {
		return err
	}
	plain := cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	probe, stopProbe, err := c.prepare(ctx, plain)
	if err != nil {
		return unlessStopped(ctx, err)
	}
	defer stopProbe()
	c.Logger = plain.With("node_id", c.NodeID)
	own, err := c.Security()
	if err != nil {
		return err
	}
	listener, err := c.listen(ctx)
	if err != nil {
		return listenError(c.Listen, err)
	}
	defer func() { _ = listener.Close() }() // the server closes it too
	n := &node{
		config: c, security: own, keeper: client.NewRegionKeeper(), units: &client.UnitCounter{},
		health: health.NewServer(), probe: probe,
	}
	n.health.SetServingStatus(tsdbpb.Datanode_ServiceDesc.ServiceName, healthpb.HealthCheckResponse_NOT_SERVING)
	if c.LeaseClock != nil {
		n.keeper = client.NewRegionKeeperWithClock(c.LeaseClock)
	}
	if c.Speed > 0 {
		n.processor = processor.New(c.Speed)
	}
	s, err := store.Open(ctx, store.Config{
		Folder: c.DataDir, NodeID: c.NodeID, MaxOpen: c.OpenReplicas, Units: n.units, Processor: n.processor, Logger: c.Logger,
	})
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil // the datanode was stopped while it opened its replicas
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	c.Advertise = cmp.Or(c.Advertise, advertisedAddr(c.Listen, listener.Addr().String()))
	c.Logger.Info("datanode starts", "address", listener.Addr().String(), "data_dir", s.Path(),
		"advertise", c.Advertise, "metasrv", c.Metasrv, "cluster_id", s.ClusterID(), "storage_uuid", s.StorageUUID(), "replicas", len(s.Replicas()))
	if s.IsNew() {
		c.Logger.Warn("the data folder is empty, so this datanode has no replicas; if it had some, its volume may not be mounted: "+
			"stop the datanode, mount the volume, and start it again", "data_dir", s.Path())
	}

	own.WarnIfPlaintext()

	c.Client.Endpoints, c.Client.Logger = c.Metasrv, plain
	cl, err := client.New(c.Client)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	n.config, n.store = c, s
	n.agent = kit.NewAgent(cl, s.Folder(), n.agentConfig(ctx))
	n.service, err = NewService(ServiceConfig{
		Node: c.NodeID, Store: s, Registration: n.agent.Heartbeats, Keeper: n.keeper, Logger: c.Logger, Journal: c.Journal, Security: own,
		Network: c.Network, Client: cl, CopyLimiter: n.agent.Heartbeats.CopyLimiter(), TableLimiter: n.units.EnforceLimits(),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.service.Close()) }()
	return n.serve(ctx, listener)
}

func (c Config) listen(ctx context.Context) (net.Listener, error) {
	if c.Network != nil {
		return c.Network.Listen(c.Listen)
	}
	return (&net.ListenConfig{}).Listen(ctx, "tcp", c.Listen)
}

func listenError(addr string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("--listen %s is in use by another process; stop that one, or choose another address", addr)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("--listen %s is not an address of this machine; listen on one of its own and name the other one with --advertise", addr)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("--listen %s may not be listened on by this user; ports below 1024 need a privilege", addr)
	}
	return fmt.Errorf("listen: %w", err)
}

type node struct {
	config   Config
	security *security.Node
	store    *store.Store
	keeper   *client.RegionKeeper
	service  *Service
	agent    *kit.Agent
	units    *client.UnitCounter
	// processor throttles CPU use. It is nil unless Config.Speed is set.
	processor *processor.Processor
	// health is the gRPC health service. The overall status is always SERVING. The Datanode service
	// becomes SERVING once metasrv has confirmed the cluster id.
	health *health.Server
	probe  *startup.Probe
}

func (n *node) agentConfig(ctx context.Context) kit.AgentConfig {
	host := newHostMetrics(ctx, n.processor)
	return kit.AgentConfig{
		Addr: n.config.Advertise, Version: release.Number,
		Labels: n.config.Startup.Labels, Capacity: hostCapacity(ctx, n.store.Path(), n.config.Speed),
		Interval: n.config.Interval, Units: n.units, Keeper: n.keeper, Probe: n.probe, AwaitOwnCluster: n.config.Startup.Unattended(),
		FillNodeStat: func(ctx context.Context, stat *metasrvpb.NodeStat) {
			host.fillNodeStat(ctx, stat)
			if reason := n.service.expiryError.Load(); reason != nil {
				stat.ExpiryError = *reason
			}
		},
		OnServing: func() {
			n.service.Open()
			n.health.SetServingStatus(tsdbpb.Datanode_ServiceDesc.ServiceName, healthpb.HealthCheckResponse_SERVING)
		},
	}
}

// serve handles requests and sends heartbeats until ctx is done or the heartbeats fail.
func (n *node) serve(ctx context.Context, listener net.Listener) error {
	own := client.Addressee{Cluster: n.store.ClusterID, Node: n.config.NodeID}
	server := grpc.NewServer(append(slices.Concat(n.security.ServerOptions(), spans.ServerOptions(), own.ServerOptions()),
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.ConnectionTimeout(handshakeTimeout),
		// Use keepalive, so that a client that hangs during a copy or query can't hold a file open
		// forever.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}))...)
	tsdbpb.RegisterDatanodeServer(server, n.service)
	datanodepb.RegisterDatanodeServer(server, conformanceService{s: n.service})
	healthpb.RegisterHealthServer(server, n.health)
	reflection.Register(server)

	group, serving := errgroup.WithContext(ctx)
	group.Go(func() error {
		if err := server.Serve(listener); !errors.Is(err, grpc.ErrServerStopped) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		defer n.stop(server)
		return n.agent.Run(serving, n.service.manager)
	})
	if n.config.OnListen != nil {
		n.config.OnListen(listener.Addr().String())
	}
	return group.Wait()
}

// stop refuses new requests and waits up to stopTimeout for the requests in progress.
func (n *node) stop(server *grpc.Server) {
	n.config.Logger.Info("datanode stops")
	late := time.AfterFunc(stopTimeout, server.Stop)
	defer late.Stop()
	server.GracefulStop()
}
