// Package replicatedtest runs a database on package replicated inside a Go test. It has one metasrv
// member and some datanodes, with real files and on loopback ports.
//
//	c := replicatedtest.NewCluster(t, replicatedtest.Machine("v1", newStore))
//	c.CreateTable("fruit", 2)
//	_, err := c.Client.Write(t.Context(), "fruit", "apple", []byte("red"))
//	c.Kill(c.Leader("fruit", "apple"))
//	value, err := c.Client.Read(t.Context(), "fruit", "apple", nil)
//
// Leases last one second, so a failover takes little longer. All logs go to the output of the test.
// The package links the metasrv server, so import it only in tests.
package replicatedtest

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	lease             = time.Second
	electionTimeout   = 50 * time.Millisecond
	pollInterval      = 20 * time.Millisecond
	// timeout limits each method of a Cluster.
	timeout = time.Minute
	// maxProbation is how long metasrv may distrust a datanode after it has flapped.
	maxProbation = 5 * time.Minute
)

// Cluster is a running database, which ends with its test. Its methods wait for their result, for
// up to a minute, or six if a datanode flaps. They report a failure with Fatal, so only the test's
// goroutine may call them.
type Cluster struct {
	// Client is a frontend of the cluster. It is safe for concurrent use.
	Client *replicated.Client
	// MetasrvAddr is the gRPC address of the member, for further clients.
	MetasrvAddr string

	t      testing.TB
	dir    string
	logger *slog.Logger
	nodes  map[metasrv.NodeID]*node
}

// NewCluster starts metasrv, and the datanodes 1, 2 and 3 with program.
func NewCluster(t testing.TB, program Program) *Cluster {
	t.Helper()
	c := NewEmptyCluster(t)
	c.Start(program, 1, 2, 3)
	return c
}

// NewEmptyCluster starts only metasrv. Cluster.Start adds datanodes.
func NewEmptyCluster(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{t: t, dir: t.TempDir(), logger: slog.New(slog.NewTextHandler(t.Output(), nil)), nodes: map[metasrv.NodeID]*node{}}
	member, err := server.Start(c.memberConfig())
	c.must("start metasrv", err)
	t.Cleanup(func() { _ = member.Close() }) // its data is thrown away
	c.do("start metasrv", member.WaitReady)

	c.MetasrvAddr = member.GRPCAddr()
	c.Client, err = replicated.NewClient(client.Config{Endpoints: []string{c.MetasrvAddr}, Logger: c.logger.With("process", "frontend")})
	c.must("create the client", err)
	t.Cleanup(func() {
		_ = c.Client.Close() // it has nothing to save
		c.end("kill", c.runningNodes(), (*process).kill)
	})
	return c
}

func (c *Cluster) memberConfig() server.Config {
	cfg := server.Default()
	cfg.NodeID = "test"
	cfg.DataDir = filepath.Join(c.dir, "metasrv")
	cfg.GRPCAddr = "127.0.0.1:0"
	cfg.RaftAddr = "127.0.0.1:0"
	cfg.HTTPAddr = "127.0.0.1:0"
	cfg.HeartbeatInterval = heartbeatInterval
	cfg.RegionLease = lease
	cfg.SuspectAfter = lease
	cfg.Timing = raftfsm.DefaultTiming().WithElection(electionTimeout)
	cfg.ShutdownTimeout = heartbeatInterval
	cfg.Logger = c.logger.With("process", "metasrv")
	return cfg
}

// Health returns what metactl status shows. A fault may take some heartbeats to appear in it.
func (c *Cluster) Health() (health *metasrvpb.GetHealthResponse) {
	c.t.Helper()
	c.do("get the health", func(ctx context.Context) (err error) {
		health, err = c.admin().GetHealth(ctx, &metasrvpb.GetHealthRequest{})
		return err
	})
	return health
}

func (c *Cluster) admin() metasrvpb.ClusterClient { return c.Client.Metasrv().Cluster() }

// must ends the test if err is not nil, and adds the problems that metasrv knows.
func (c *Cluster) must(action string, err error) {
	c.t.Helper()
	if err == nil {
		return
	}
	c.t.Fatalf("replicatedtest: %s: %s", action, c.explain(err))
}

// explain returns the text of err, and the problems that metasrv knows.
func (c *Cluster) explain(err error) string {
	var health *metasrvpb.GetHealthResponse
	if c.Client != nil {
		health, _ = c.admin().GetHealth(context.Background(), &metasrvpb.GetHealthRequest{}) // err matters more
	}
	return strings.Join(append([]string{err.Error()}, health.GetProblems()...), "\nstatus: ")
}

// do calls f with a timeout, and ends the test if it fails.
func (c *Cluster) do(action string, f func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c.must(action, f(ctx))
}

// await calls check until it returns nil. It ends the test after the timeout, or as soon as a
// datanode has ended by itself. On a machine that stalls, datanodes seem to flap, so it also waits
// for the end of their probation.
func (c *Cluster) await(action string, check func(context.Context) error) {
	c.t.Helper()
	began := time.Now()
	limit := timeout
	for {
		c.must(action, c.checkRunning())
		err := check(context.Background())
		if err == nil {
			return
		}
		waited := time.Since(began)
		if waited >= timeout/2 && limit == timeout && strings.Contains(c.explain(err), " flapping") {
			limit += maxProbation
		}
		if waited >= limit {
			c.must(action, errors.Join(context.DeadlineExceeded, err))
		}
		time.Sleep(pollInterval)
	}
}
