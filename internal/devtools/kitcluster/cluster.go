// Package kitcluster runs a database on package replicated as local processes: metasrv and three
// datanodes, with one table. The tests of kithistory and make bench-kit use it.
package kitcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

const (
	// Size is the number of datanodes, and of the replicas of each region without a Store.
	Size = 3
	// Table is the name of the table.
	Table = "t"
	// Clients is the name of this process in Config.Links.
	Clients = "clients"
)

// Config describes a cluster.
type Config struct {
	// Metasrv and Datanode are programs. Datanode has the command line of examples/kv.
	Metasrv, Datanode string
	// Released has, by the index of a datanode, a program of an earlier release to run instead.
	Released map[int]string
	// ReleasedMetasrv is a program of an earlier release to run instead of Metasrv, or empty.
	ReleasedMetasrv string
	// MetasrvFlags are further flags of the members.
	MetasrvFlags []string
	// ThreeMembers starts Members in place of Member, which runs metasrv dev.
	ThreeMembers bool
	// WithMetrics gives each datanode the flag -metrics, for NodeMetrics.
	WithMetrics bool
	// Store is the location of a shared store, or empty. With one, each region has one replica.
	Store string
	// NodeFlags are further flags of all datanodes.
	NodeFlags []string
	// NodeEnv has further environment variables, by the index of a datanode.
	NodeEnv map[int][]string
	// Links carries the calls to the datanodes, if it is not nil.
	Links *links.ProxyNetwork
	// Dir is an existing folder for the logs and the data.
	Dir     string
	Regions uint32
	// Timeout limits each wait for the cluster.
	Timeout time.Duration
}

// NodeDir returns the parent of the data folder of a datanode. It may be a mount point.
func (c Config) NodeDir(node int) string { return filepath.Join(c.Dir, nodeName(node)) }

// DataDir returns the data folder of a datanode.
func (c Config) DataDir(node int) string { return filepath.Join(c.NodeDir(node), "data") }

func (c Config) replicas() int {
	if c.Store != "" {
		return 1
	}
	return Size
}

func nodeName(node int) string { return fmt.Sprint("datanode-", node+1) }

// Cluster is a running database. Its methods take the index of a datanode, which is its id minus 1.
type Cluster struct {
	Config
	Member  *proc.Process
	Members []*Member
	Nodes   [Size]*proc.Process
	Client  *replicated.Client

	grpcAddr, httpAddr string
	metricsAddrs       []string
	// A datanode listens at its listenAddr, and others dial its nodeAddr.
	listenAddrs, nodeAddrs []string
	// started has the last start of each datanode.
	started [Size]time.Time
}

// Start starts a cluster, creates the table, and waits until all replicas are in sync.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	addrs, err := ports.ReserveAddrs(2 + Size)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Config: cfg, grpcAddr: addrs[0], httpAddr: addrs[1], listenAddrs: addrs[2:], nodeAddrs: slices.Clone(addrs[2:])}
	if cfg.Links != nil {
		cfg.Links.RegisterProcess(Clients, os.Getpid())
		for node, addr := range c.listenAddrs {
			if c.nodeAddrs[node], err = cfg.Links.StartProxy(nodeName(node), addr); err != nil {
				return nil, err
			}
		}
	}
	if cfg.WithMetrics {
		if c.metricsAddrs, err = ports.ReserveAddrs(Size); err != nil {
			return nil, err
		}
	}
	if cfg.ThreeMembers {
		if c.Members, err = newMembers(cfg.Dir); err != nil {
			return nil, err
		}
	}
	if c.Client, err = c.NewClient(); err != nil {
		return nil, err
	}
	if err := c.start(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) error {
	err := c.startMembers()
	for node := range Size {
		err = errors.Join(err, c.StartNode(node))
	}
	if err != nil {
		return err
	}
	if err := c.AwaitRegistered(ctx); err != nil {
		return err
	}
	if err := c.createTable(ctx); err != nil {
		return fmt.Errorf("create the table: %w", err)
	}
	return c.AwaitInSync(ctx)
}

func (c *Cluster) createTable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	table := frontend.KeyValueTable(Table, c.Regions, uint32(c.replicas()))
	table.CreationTimeoutMs = uint64(c.Timeout.Milliseconds())
	if c.Store != "" {
		return c.Client.CreateSharedTable(ctx, table)
	}
	table.MinInSyncReplicas = 2
	err := c.Client.CreateTable(ctx, table)
	if len(c.Released) > 0 && errors.Is(err, metasrv.ErrNodeLacksAbility) {
		table.MinInSyncReplicas = 0 // datanodes of 0.3.0 don't support the minimum
		return c.Client.CreateTable(ctx, table)
	}
	return err
}

// NewClient returns a client with its own connections and routes. The caller closes it.
func (c *Cluster) NewClient() (*replicated.Client, error) {
	return replicated.NewClient(client.Config{Endpoints: c.Endpoints(), Logger: slog.New(slog.DiscardHandler)})
}

// StartMember starts metasrv, and doesn't wait until it is ready.
func (c *Cluster) StartMember() (err error) {
	program := cmp.Or(c.ReleasedMetasrv, c.Metasrv)
	cmd := exec.Command(program, "dev", "--data-dir", filepath.Join(c.Dir, "metasrv"), "--grpc-addr", c.grpcAddr, "--http-addr", c.httpAddr)
	cmd.Args = append(cmd.Args, c.MetasrvFlags...)
	c.Member, err = proc.Start(cmd, proc.Config{Dir: c.Dir, Name: "metasrv"})
	return err
}

// StartNode starts a datanode, and doesn't wait until it is ready.
func (c *Cluster) StartNode(node int) (err error) {
	c.started[node] = time.Now()
	program := cmp.Or(c.Released[node], c.Datanode)
	cmd := exec.Command(program, "-id", fmt.Sprint(node+1), "-addr", c.nodeAddrs[node], "-metasrv", strings.Join(c.Endpoints(), ","))
	cmd.Args = append(cmd.Args, c.NodeFlags...)
	if c.Store != "" {
		cmd.Args = append(cmd.Args, "-store", c.Store)
	} else {
		cmd.Args = append(cmd.Args, "-dir", c.DataDir(node))
	}
	if c.WithMetrics {
		cmd.Args = append(cmd.Args, "-metrics", c.metricsAddrs[node])
	}
	if c.Links != nil {
		cmd.Args = append(cmd.Args, "-listen", c.listenAddrs[node])
	}
	cmd.Args, cmd.Env = append(cmd.Args, "serve"), append(os.Environ(), c.NodeEnv[node]...)
	if c.Nodes[node], err = proc.Start(cmd, proc.Config{Dir: c.Dir, Name: nodeName(node)}); err != nil {
		return err
	}
	c.Nodes[node].StopTimeout = c.Timeout
	if c.Links != nil {
		c.Links.RegisterProcess(nodeName(node), c.Nodes[node].PID())
	}
	return nil
}

// Rebuild kills a datanode, starts it on an empty folder, and calls AwaitInSync.
func (c *Cluster) Rebuild(ctx context.Context, node int) error {
	c.Nodes[node].Kill()
	if err := os.RemoveAll(c.DataDir(node)); err != nil {
		return err
	}
	if err := c.StartNode(node); err != nil {
		return err
	}
	return c.AwaitInSync(ctx)
}

// CheckRunning returns an error with the last log lines of each process that has exited.
func (c *Cluster) CheckRunning() error {
	var err error
	for _, p := range c.processes() {
		err = errors.Join(err, p.CheckRunning())
	}
	return err
}

// Close kills the processes. It keeps their files.
func (c *Cluster) Close() {
	_ = c.Client.Close()
	for _, p := range c.processes() {
		p.Kill()
	}
}

// processes returns the latest process of each datanode and member that was started.
func (c *Cluster) processes() []*proc.Process {
	all := append(c.Nodes[:], c.Member)
	for _, m := range c.Members {
		all = append(all, m.Process)
	}
	return slices.DeleteFunc(all, func(p *proc.Process) bool { return p == nil })
}
