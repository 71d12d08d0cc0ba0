package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	tableName    = "metrics"
	secondTable  = "deploys"
	numDatanodes = 3
	numRegions   = 4
	numReplicas  = 2
)

const createMetricsSQL = `CREATE TABLE metrics (
  host VARCHAR(255) NOT NULL,
  metric VARCHAR(64) NOT NULL,
  device VARCHAR(64) NOT NULL,
  ts TIMESTAMP(6) NOT NULL,
  value DOUBLE,
  PRIMARY KEY (host, metric, device, ts)
) PARTITION BY KEY (metric, device) PARTITIONS 4`

const createDeploysSQL = `CREATE TABLE deploys (
  service VARCHAR(64) NOT NULL,
  ts TIMESTAMP(6) NOT NULL,
  version VARCHAR(64),
  PRIMARY KEY (service, ts)
) PARTITION BY RANGE COLUMNS (service) (
  PARTITION p0 VALUES LESS THAN ('m'),
  PARTITION p1 VALUES LESS THAN (MAXVALUE)
)`

var errInterrupted = errors.New("interrupted")

// demo holds the settings and the cluster of one run.
type demo struct {
	// keepRunning is true if the cluster runs until Ctrl-C, in which case an interrupt is not an
	// error.
	keepRunning bool
	out         *local.StepPrinter
	bin         local.Binaries
	keepData    bool
	// platform is the autoscaler process that starts and stops datanodes. If nil, the demo starts
	// them itself.
	platform *local.Platform
	// withLoad enables the load generator in -stay mode.
	withLoad bool
	// encrypt enables TLS on all connections.
	encrypt bool

	cluster *local.Cluster
	client  *client.Client
	db      *sql.DB
}

// run starts the cluster, runs a scenario on it, and stops all processes.
func (d *demo) run(ctx context.Context, scenario func(context.Context) error) (err error) {
	dir, err := os.MkdirTemp("", "metasrv-demo-")
	if err != nil {
		return err
	}
	size := local.ClusterSize{Members: 3, Datanodes: numDatanodes, Frontends: 1}
	if d.platform != nil {
		size.Datanodes = 0
	}
	if d.cluster, err = local.New(dir, d.bin, size); err != nil {
		return err
	}
	if d.platform != nil {
		if err := d.cluster.UsePlatform(d.platform); err != nil {
			return errors.Join(err, os.RemoveAll(dir))
		}
	}
	d.out.Print("data and logs in %s (removed at the end)", dir)
	if d.encrypt {
		if err := d.cluster.UseTLS(); err != nil {
			return errors.Join(err, os.RemoveAll(dir))
		}
		d.out.Print("metasrv, the datanodes, the frontend and their clients encrypt all connections")
	}
	defer func() {
		stopped := d.shutDown()
		if ctx.Err() != nil { // after an interrupt, other errors are only its consequences
			err = errInterrupted
			if d.keepRunning {
				err = nil
			}
		}
		err = errors.Join(err, stopped)
		switch {
		case d.keepData, err != nil && !errors.Is(err, errInterrupted):
			d.out.Print("data and logs stay in %s", dir)
		default:
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	if err := d.start(ctx); err != nil {
		return err
	}
	return scenario(ctx)
}

func (d *demo) shutDown() error {
	var errs []error
	if d.db != nil {
		errs = append(errs, d.db.Close())
	}
	if d.client != nil {
		errs = append(errs, d.client.Close())
	}
	done := d.out.ReportWaiting("the processes to end")
	errs = append(errs, d.cluster.Stop())
	done()
	d.out.Print("all processes ended")
	return errors.Join(errs...)
}

// wait polls until condition returns true. If that takes long, it prints a progress message with
// the given description.
func (d *demo) wait(ctx context.Context, what string, condition func() bool) error {
	defer d.out.ReportWaiting(what)()
	return d.cluster.Wait(ctx, what, condition)
}

// awaitLeader waits until a metasrv leader is elected, and returns it.
func (d *demo) awaitLeader(ctx context.Context, what string) (leader *local.Member, err error) {
	err = d.wait(ctx, what, func() bool {
		leader = d.cluster.Leader(ctx)
		return leader != nil
	})
	return leader, err
}

// awaitNodes waits until metasrv has heard from all datanodes, and the frontend responds.
func (d *demo) awaitNodes(ctx context.Context) error {
	return d.wait(ctx, "three live datanodes and the frontend", func() bool {
		return local.CountLiveDatanodes(ctx, d.client) == numDatanodes && d.cluster.Frontends[0].Healthy(ctx)
	})
}

// start starts all processes and creates the first table.
func (d *demo) start(ctx context.Context) error {
	c := d.cluster
	for _, m := range c.Members {
		var args []string
		if d.platform != nil {
			args = []string{"--load-window", loadWindow.String(), "--election-timeout", electionTimeout.String(), "--disk-timeout", diskTimeout.String()}
		}
		if err := c.StartMember(m, args...); err != nil {
			return err
		}
	}
	leader, err := d.awaitLeader(ctx, "a metasrv leader")
	if err != nil {
		return err
	}
	d.out.Print("three members of metasrv run, %s was elected metasrv leader", leader.ID)
	for _, n := range c.Datanodes {
		if err := c.StartDatanode(n); err != nil {
			return err
		}
	}
	if d.platform != nil {
		if err := c.StartPlatform(numDatanodes); err != nil {
			return err
		}
	}
	if err := c.StartFrontend(c.Frontends[0]); err != nil {
		return err
	}
	if err := d.connect(); err != nil {
		return err
	}
	if err := d.awaitNodes(ctx); err != nil {
		return err
	}
	d.out.Print("three datanodes and a frontend run and send heartbeats")
	if d.platform != nil {
		if err := d.enableAutoscaling(ctx); err != nil {
			return err
		}
	}
	return d.createTable(ctx, createMetricsSQL, tableName, numRegions)
}

func (d *demo) connect() (err error) {
	if d.client, err = client.New(client.Config{Endpoints: d.cluster.Endpoints(), TLS: d.cluster.TLS()}); err != nil {
		return err
	}
	d.db, err = d.cluster.Frontends[0].OpenDB("public")
	return err
}

// createTable creates a table and checks its route.
func (d *demo) createTable(ctx context.Context, statement, name string, wantRegions int) error {
	defer d.out.ReportWaiting("the creation of table " + name)()
	begin := time.Now()
	if _, err := d.db.ExecContext(ctx, statement); err != nil {
		return fmt.Errorf("create table %s: %w", name, err)
	}
	took := time.Since(begin)
	resp, err := d.client.Router().Route(ctx, &metasrvpb.RouteRequest{
		TableNames: []*metasrvpb.TableName{{CatalogName: "greptime", SchemaName: "public", TableName: name}},
	})
	if err != nil {
		return err
	}
	route := resp.TableRoutes[0]
	if n := len(route.RegionRoutes); n != wantRegions {
		return fmt.Errorf("table %s has %d regions, want %d", name, n, wantRegions)
	}
	for _, r := range route.RegionRoutes {
		if n := 1 + len(r.FollowerPeerIndexes); n != numReplicas {
			return fmt.Errorf("region %d of table %s has %d replicas, want %d", r.Region.Id, name, n, numReplicas)
		}
	}
	d.out.Print("table %s created in %s: %d regions with %d replicas each on %d datanodes",
		name, took.Round(time.Millisecond), wantRegions, numReplicas, len(resp.Peers))
	return nil
}

// checkFailover kills the metasrv leader, all members, and a datanode while a client writes. It
// checks that no acknowledged row is lost.
func (d *demo) checkFailover(ctx context.Context) error {
	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	w, err := d.newWriter(50 * time.Millisecond)
	if err != nil {
		return err
	}
	type outcome struct {
		ledger *writeHistory
		err    error
	}
	written := make(chan outcome, 1)
	go func() {
		l, err := w.run(writing)
		written <- outcome{l, err}
	}()
	d.out.Print("writing the metrics of this machine as line protocol")
	if err := pause(ctx, 2*time.Second); err != nil {
		return err
	}
	killed, err := d.killLeader(ctx)
	if err != nil {
		return err
	}
	if err := d.awaitNodes(ctx); err != nil { // the new leader needs their heartbeats first
		return err
	}
	if err := d.createTable(ctx, createDeploysSQL, secondTable, 2); err != nil {
		return err
	}
	if err := d.restartMember(ctx, killed); err != nil {
		return err
	}
	if err := d.killAllMembers(ctx, w); err != nil {
		return err
	}
	if err := d.killDatanode(ctx, w); err != nil {
		return err
	}
	if err := pause(ctx, time.Second); err != nil {
		return err
	}
	stopWriting()
	done := d.out.ReportWaiting("the last write")
	result := <-written
	done()
	if result.err != nil {
		return result.err
	}
	d.out.Print("%d rows acknowledged in %d batches, %d attempts were repeated",
		len(result.ledger.acknowledged), result.ledger.batches, result.ledger.retries)
	if err := d.verify(ctx, result.ledger); err != nil {
		return err
	}
	return d.cluster.CheckRunning()
}

func (d *demo) killLeader(ctx context.Context) (*local.Member, error) {
	old, err := d.awaitLeader(ctx, "a metasrv leader to kill")
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	old.Kill()
	old.Process = nil
	d.out.Print("metasrv leader %s killed (kill -9), still writing", old.ID)
	next, err := d.awaitLeader(ctx, "a new metasrv leader")
	if err != nil {
		return nil, err
	}
	d.out.Print("%s is the new metasrv leader after %s", next.ID, time.Since(begin).Round(time.Millisecond))
	return old, nil
}

// restartMember starts a killed member again. It waits until the member has caught up with the
// metasrv leader.
func (d *demo) restartMember(ctx context.Context, m *local.Member) error {
	if err := d.cluster.StartMember(m); err != nil {
		return err
	}
	begin := time.Now()
	err := d.wait(ctx, "the restarted member to catch up", func() bool {
		leader := d.cluster.Leader(ctx)
		if leader == nil {
			return false
		}
		want, err := leader.Status(ctx)
		if err != nil {
			return false
		}
		got, err := m.Status(ctx)
		return err == nil && got.AppliedIndex >= want.AppliedIndex && m.Ready(ctx)
	})
	if err == nil {
		d.out.Print("%s restarted from its folder and caught up after %s", m.ID, time.Since(begin).Round(time.Millisecond))
	}
	return err
}

func pause(ctx context.Context, d time.Duration) error {
	loadgen.Sleep(ctx, d)
	return ctx.Err()
}
