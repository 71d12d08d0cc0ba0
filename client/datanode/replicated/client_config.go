package replicated

import (
	"cmp"
	"flag"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/internal/callstream"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/client/tablebackup"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// ClientConfig configures a frontend. Only Metasrv.Endpoints is required.
type ClientConfig struct {
	Metasrv client.Config
	// TLS secures the connections to metasrv and to datanodes.
	TLS TLSConfig
	// DialOptions and StreamWrites are as in Config.
	DialOptions  []grpc.DialOption
	StreamWrites bool
	// Zone is for Client.ReadFromFollower. The default is the label "zone" in METASRV_NODE_LABELS.
	Zone string
	// Metrics gets the Prometheus metrics of the client. Clients may share it. It may be nil.
	Metrics prometheus.Registerer
	// Logger gets the reloads of certificates. The default is slog.Default.
	Logger *slog.Logger
}

// RegisterFlags defines the flags -metasrv and -zone, and those of Config.RegisterTLSFlags.
func (c *ClientConfig) RegisterFlags(flags *flag.FlagSet) {
	if len(c.Metasrv.Endpoints) == 0 {
		c.Metasrv.Endpoints = []string{"127.0.0.1:3002"}
	}
	flags.Func("metasrv", "`addresses` of members, with commas (default "+strings.Join(c.Metasrv.Endpoints, ",")+")", func(list string) error {
		c.Metasrv.Endpoints = strings.Fields(strings.ReplaceAll(list, ",", " "))
		return nil
	})
	flags.StringVar(&c.Zone, "zone", c.Zone, "`zone` whose followers serve the reads from followers")
	c.TLS.registerFlags(flags)
}

// NewClient is ClientConfig.NewClient without TLS and metrics. options apply to the connections to
// datanodes.
func NewClient(cfg client.Config, options ...grpc.DialOption) (*Client, error) {
	return ClientConfig{Metasrv: cfg, DialOptions: options}.NewClient()
}

// NewClient is ClientConfig.NewClient with the fields of a datanode. The zone is the label "zone"
// in c.Startup.Labels (the flag -labels), c.Labels or METASRV_NODE_LABELS.
func (c *Config) NewClient() (*Client, error) {
	return ClientConfig{
		Metasrv: c.Metasrv, TLS: c.TLS, DialOptions: c.DialOptions, StreamWrites: c.StreamWrites, Zone: c.zone(), Metrics: c.Metrics, Logger: c.Logger,
	}.NewClient()
}

// zone returns the label "zone" that a datanode with this configuration would have, or "".
func (c *Config) zone() string {
	completed, _ := c.Startup.WithEnvironment(c.Labels) // only a datanode needs valid labels
	return cmp.Or(completed.Labels["zone"], c.Labels["zone"])
}

// NewClient returns a Client for the default schema.
func (c ClientConfig) NewClient() (*Client, error) {
	streamMethod := ""
	if c.StreamWrites || len(c.DialOptions) == 0 {
		streamMethod = datanodepb.Datanode_WriteStream_FullMethodName
	}
	if c.TLS != (TLSConfig{}) {
		store, err := c.TLS.open(nil, c.Logger)
		if err != nil {
			return nil, err
		}
		c.DialOptions = c.TLS.secureOutgoing(store, &c.Metasrv, c.DialOptions)
	}
	metrics, err := newClientMetrics(c.Metrics)
	if err != nil {
		return nil, err
	}
	members, err := client.New(c.Metasrv)
	if err != nil {
		return nil, err
	}
	nodes := newPool(members, members.ClusterID, c.DialOptions)
	return &Client{
		catalog: metasrv.DefaultCatalog, schema: metasrv.DefaultSchema,
		metasrv: members, nodes: nodes, clocks: &nodeClocks{}, metrics: metrics,
		frontend:     frontend.NewWithConfig(members, frontend.Config{Pinger: nodes, Zone: cmp.Or(c.Zone, new(Config).zone())}),
		writes:       callstream.NewClient(datanodepb.Datanode_Write_FullMethodName, streamMethod, sendTimeout),
		readThrottle: &throttle{}, writeThrottle: &throttle{}, backups: tablebackup.New(members, c.DialOptions...),
	}, nil
}
