package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/resources"
	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/engine"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/influx"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/remotewrite"
	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Version is the number of the first release.
//
// Deprecated: A node reports its release in NodeInfo.Version.
const Version = "0.1.0"

// DefaultNodeID is the default node id of a frontend. It is high to avoid datanode ids, which
// usually start at 1.
const DefaultNodeID metasrv.NodeID = 101

// readHeaderTimeout is how long a client may take to send the header of a request.
const readHeaderTimeout = 10 * time.Second

// Config configures a frontend.
type Config struct {
	// NodeID must be unique among all datanodes and frontends.
	NodeID metasrv.NodeID
	// Startup has the name, the labels and the probe address, and can let metasrv choose NodeID.
	Startup startup.Options
	// MySQLListen and HTTPListen are the addresses to listen on, host:port.
	MySQLListen, HTTPListen string
	// Advertise is the address that metasrv shows. The default is the MySQL address.
	Advertise string
	// Zone is the zone whose datanodes a connection with tsdb_read_from = 'zone' asks first.
	Zone string
	// Metasrv lists the gRPC addresses of metasrv members.
	Metasrv []string
	// Client holds the certificates and the token for metasrv. The same certificates secure
	// connections with datanodes and clients; see Security. Run overwrites its Endpoints and
	// Logger.
	Client client.Config
	// ClientCA is the path of a CA file. If it is set, MySQL and HTTP clients must present a
	// certificate signed by that CA.
	ClientCA string
	// AllowPlaintext permits plaintext connections from clients and to datanodes alongside TLS. It
	// is only valid if certificates are configured.
	AllowPlaintext bool
	// AutoPartitions is the number of regions of each table that is created automatically by a line
	// protocol write. The default is 1.
	AutoPartitions uint32
	// Timeout is how long a write may wait for its acknowledgement. The default is
	// cluster.DefaultTimeout.
	Timeout time.Duration
	Logger  *slog.Logger
	// SQL has the limits of SQL statements. Its memory limit counts the heap of the whole process.
	SQL engine.StatementLimits
	// ShutdownDelay is how long a stopping frontend goes on serving while its health check fails.
	ShutdownDelay time.Duration
	// OnListen, if not nil, is called with the listen addresses once both ports are open.
	OnListen func(mysqlAddr, httpAddr string)
}

// Validate checks the configuration. It returns an ErrInvalidArgument that identifies the first
// invalid field.
func (c Config) Validate() error {
	switch {
	case c.NodeID == 0 && !c.Startup.AutoID:
		return metasrv.InvalidArgument("node-id", "is 0; give each node a number of its own, for example %d", DefaultNodeID)
	case len(c.Metasrv) == 0:
		return metasrv.InvalidArgument("metasrv", "names no member")
	case c.Timeout < 0:
		return metasrv.InvalidArgument("write-timeout", "%s is negative", c.Timeout)
	case c.ShutdownDelay < 0:
		return metasrv.InvalidArgument("shutdown-delay", "%s is negative", c.ShutdownDelay)
	}
	for _, l := range []struct{ field, addr string }{
		{"mysql-listen", c.MySQLListen}, {"http-listen", c.HTTPListen},
	} {
		if _, _, err := net.SplitHostPort(l.addr); err != nil {
			return metasrv.InvalidArgument(l.field, "%q is not host:port", l.addr)
		}
	}
	return c.SQL.Validate()
}

// Security loads the frontend's TLS certificates. It returns nil if TLS is off.
func (c Config) Security() (*security.Node, error) {
	return security.Open(security.Config{
		Role: security.Frontend, Node: c.NodeID, Files: c.Client.TLS, ClientCA: c.ClientCA, AllowPlaintext: c.AllowPlaintext, Logger: c.Logger,
	})
}

// Run serves until ctx is done. It then drains in-flight HTTP requests, closes the MySQL
// connections and returns nil.
//
// Run returns an error if the frontend can't serve, for example because c is invalid or a port is
// in use. It returns metasrv.ErrStaleIncarnation if another process registers with the same node
// id.
func Run(ctx context.Context, c Config) (err error) {
	if err := c.Validate(); err != nil {
		return err
	}
	probe, err := c.Startup.ListenProbe(ctx)
	if err != nil {
		return err
	}
	defer probe.Close()
	if err := c.requestID(ctx, probe); err != nil || c.NodeID == 0 {
		return err
	}
	unnamed := cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Logger = unnamed.With("node_id", c.NodeID)
	nodeTLS, err := c.Security()
	if err != nil {
		return err
	}
	mysqlListener, err := listen(ctx, "mysql-listen", c.MySQLListen)
	if err != nil {
		return err
	}
	defer func() { _ = mysqlListener.Close() }() // the server closes it too
	httpListener, err := listen(ctx, "http-listen", c.HTTPListen)
	if err != nil {
		return err
	}
	defer func() { _ = httpListener.Close() }() // the server closes it too
	c.Logger.Info("frontend starts", "mysql", mysqlListener.Addr().String(), "http", httpListener.Addr().String(),
		"metasrv", c.Metasrv)

	nodeTLS.WarnIfPlaintext()

	c.Client.Endpoints, c.Client.Logger = c.Metasrv, c.Logger
	cl, err := client.New(c.Client)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	host, _ := os.Hostname() // the address is a name too
	name := strings.TrimSpace(fmt.Sprintf("%s (%s)", host, mysqlListener.Addr()))
	units := &client.UnitCounter{}
	tables := cluster.New(cluster.Config{
		Client: cl, Name: name, Logger: c.Logger, Timeout: c.Timeout, Security: nodeTLS, Zone: c.Zone, Limiter: units.EnforceLimits(),
		WriteMemory: budget.New(c.SQL.MaxMemory),
	})
	defer func() { err = errors.Join(err, tables.Close()) }()
	var encryption engine.Encryption
	encryption.TLS, encryption.Required = nodeTLS.MySQLTLSConfig()
	sqlServer, err := engine.NewWithLimits(mysqlListener, tables, encryption, c.SQL, c.Logger)
	if err != nil {
		return err
	}
	ready := &readiness{needsRegistration: c.Startup.Unattended()}
	heartbeats := heartbeatConfig(c, unnamed, mysqlListener.Addr(), httpListener.Addr())
	heartbeats.OnRegistered, heartbeats.Units = ready.markRegistered, units
	f := &frontend{
		config: c, security: nodeTLS, tables: tables, sql: sqlServer, client: cl, probe: probe, ready: ready,
		heartbeatTask: client.NewHeartbeatTask(cl, heartbeats),
		http: &http.Server{
			Handler: ready.wrap(newHTTPHandler(tables, c)), ReadHeaderTimeout: readHeaderTimeout,
			ErrorLog: slog.NewLogLogger(c.Logger.Handler(), slog.LevelDebug),
		},
	}
	if c.OnListen != nil {
		c.OnListen(mysqlListener.Addr().String(), httpListener.Addr().String())
	}
	return f.serve(ctx, httpListener)
}

type frontend struct {
	config        Config
	client        *client.Client
	probe         *startup.Probe
	security      *security.Node
	tables        *cluster.Cluster
	sql           *engine.Server
	http          *http.Server
	heartbeatTask *client.HeartbeatTask
	ready         *readiness
}

// listen opens a TCP listener on addr. flag is the name of the command-line flag, for error
// messages.
func listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("--%s %s is in use by another process; stop that one, or choose another address", flag, addr)
	case err != nil:
		return nil, fmt.Errorf("--%s %s: %w", flag, addr, err)
	}
	return l, nil
}

// heartbeatConfig returns the configuration for the heartbeats of the frontend. logger must not
// have the attribute node_id yet, because the heartbeat task adds it.
func heartbeatConfig(c Config, logger *slog.Logger, mysqlAddr, httpAddr net.Addr) client.HeartbeatConfig {
	meter := resources.NewMeter()
	return client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: uint64(c.NodeID), Addr: cmp.Or(c.Advertise, mysqlAddr.String())},
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND, Version: release.Number,
			Labels: c.Startup.Labels, Ephemeral: c.Startup.AutoID,
			Abilities: []metasrvpb.Ability{metasrvpb.Ability_ABILITY_REPARTITION, metasrvpb.Ability_ABILITY_EXPRESSION_RULE},
			Attrs:     map[string]string{"mysql": mysqlAddr.String(), "http": httpAddr.String()},
			Capacity:  meter.Capacity(),
		},
		Collect: func(context.Context) (client.HeartbeatReport, error) {
			stat := &metasrvpb.NodeStat{}
			meter.FillNodeStat(stat)
			return client.HeartbeatReport{NodeStat: stat}, nil
		},
		Logger: logger, AwaitOwnCluster: c.Startup.Unattended(),
	}
}

func newHTTPHandler(tables *cluster.Cluster, c Config) http.Handler {
	mux := http.NewServeMux()
	influx.New(tables, influx.Config{
		DefaultSchema: metasrv.DefaultSchema, Partitions: c.AutoPartitions, Logger: c.Logger,
	}).Register(mux)
	mux.Handle("/api/v1/write", remotewrite.New(tables, remotewrite.Config{Partitions: c.AutoPartitions, Logger: c.Logger}))
	mux.HandleFunc("GET "+healthPath, serveHealth)
	return mux
}

// serve handles requests and sends heartbeats until ctx is done or one of these tasks fails.
func (f *frontend) serve(ctx context.Context, httpListener net.Listener) error {
	background, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	group, serving := errgroup.WithContext(ctx)
	group.Go(func() error {
		if err := f.security.ServeHTTP(f.http, httpListener, healthPath); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("http: %w", err)
		}
		return nil
	})
	group.Go(f.sql.Serve)
	group.Go(func() error {
		f.awaitRegistration(serving)
		return nil
	})
	group.Go(func() error {
		if err := f.heartbeatTask.Run(background); err != nil {
			return fmt.Errorf("heartbeats: %w", err)
		}
		return nil
	})
	group.Go(func() error {
		if err := f.tables.Run(background); err != nil && background.Err() == nil {
			return fmt.Errorf("watch of routes: %w", err)
		}
		return nil
	})
	group.Go(func() error {
		<-serving.Done()
		defer end()
		if ctx.Err() == nil { // a task has failed
			return f.stop(0, f.sql.Shutdown)
		}
		err := f.stop(f.config.ShutdownDelay, f.sql.Shutdown)
		return errors.Join(err, f.heartbeatTask.PrepareStop(background))
	})
	return group.Wait()
}
