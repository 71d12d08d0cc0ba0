package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	_ "github.com/go-sql-driver/mysql" // registers the driver
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// datanodeSpeeds are the speeds of the datanodes, as fractions of a core. Their sum is less than
// one core, so that the datanodes hardly compete for the CPU.
var datanodeSpeeds = []float64{0.12, 0.12, 0.12, 0.08, 0.08, 0.08, 0.05, 0.05}

const (
	// loadWindow shortens the period over which load is averaged (10 minutes by default).
	loadWindow = 20 * time.Second
	// regionMoveCooldown shortens the time between two moves of a region (hours by default).
	regionMoveCooldown = 2 * time.Minute
	// maxConcurrentCopies limits concurrent replica copies. It is low, because all datanodes share
	// one disk.
	maxConcurrentCopies = 1
	// reportWindow is the length of the measurement window at the end of each phase.
	reportWindow = 30 * time.Second
)

// tableColumns is the definition of all tables.
const tableColumns = "(host VARCHAR(64) NOT NULL, ts DATETIME(6) NOT NULL, busy DOUBLE, PRIMARY KEY (host, ts))"

// scene is a part of the demo with a cluster of its own.
type scene struct {
	speeds []float64
	play   func(*demo, context.Context, *sql.DB) error
}

// movesScene has many small regions on unequal datanodes.
var movesScene = scene{speeds: datanodeSpeeds, play: (*demo).runPhases}

// options are the settings that all scenes share.
type options struct {
	out      *local.StepPrinter
	bin      local.Binaries
	duration time.Duration
	// writesPerSecond is the number of writes per second.
	writesPerSecond float64
	keepData        bool
}

// demo holds the state of one scene.
type demo struct {
	options
	scene

	cluster   *local.Cluster
	client    *client.Client
	load      *workload
	decisions decisionLog
	replay    scenarioReplay
	// utilisation records each datanode's utilisation, including CPU usage. served records only its
	// read and write load.
	utilisation, served usageSeries
}

// run starts a cluster, runs the demo on it, and shuts it down.
func (d *demo) run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "metasrv-balance-")
	if err != nil {
		return err
	}
	if d.cluster, err = local.New(dir, d.bin, local.ClusterSize{Members: 1, Datanodes: len(d.speeds), Frontends: 1}); err != nil {
		return err
	}
	d.replay = scenarioReplay{metactl: commandRunner(d.bin.Metactl), dir: dir}
	d.out.Print("data and logs in %s (removed at the end)", dir)
	defer func() {
		if d.client != nil {
			err = errors.Join(err, d.client.Close())
		}
		err = errors.Join(err, d.cluster.Stop())
		if d.keepData || err != nil && ctx.Err() == nil {
			d.out.Print("data and logs stay in %s", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err := d.start(ctx); err != nil {
		return err
	}
	db, err := sql.Open("mysql", "root@tcp("+d.cluster.Frontends[0].MySQL+")/public")
	if err != nil {
		return err
	}
	return errors.Join(d.play(d, ctx, db), db.Close())
}

// start starts all processes, with balancing off.
func (d *demo) start(ctx context.Context) (err error) {
	c := d.cluster
	if err := c.StartMember(c.Members[0], "--load-window", loadWindow.String()); err != nil {
		return err
	}
	for i, n := range c.Datanodes {
		n.Speed = d.speeds[i]
		if err := c.StartDatanode(n); err != nil {
			return err
		}
	}
	if err := c.StartFrontend(c.Frontends[0]); err != nil {
		return err
	}
	if d.client, err = client.New(client.Config{Endpoints: c.Endpoints()}); err != nil {
		return err
	}
	if err := c.Wait(ctx, "all datanodes and the frontend are live", func() bool {
		return local.CountLiveDatanodes(ctx, d.client) == len(d.speeds) && c.Frontends[0].Healthy(ctx)
	}); err != nil {
		return err
	}
	if err := d.configureScheduler(ctx, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{
		MoveRestMs: proto.Uint64(uint64(regionMoveCooldown.Milliseconds())), LeaderRestMs: proto.Uint64(uint64(regionMoveCooldown.Milliseconds())), Copies: proto.Uint32(maxConcurrentCopies),
	}}}); err != nil {
		return err
	}
	return d.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_OFF)
}

func (d *demo) createTables(ctx context.Context, db *sql.DB) error {
	for table := range numTables {
		if _, err := db.ExecContext(ctx, fmt.Sprintf("CREATE TABLE t%d "+tableColumns+" COMMENT 'replicas=2' PARTITION BY HASH (host) PARTITIONS %d", table, regionsPerTable)); err != nil {
			return fmt.Errorf("create table t%d: %w", table, err)
		}
	}
	d.out.Print("%d datanodes of unequal speed have %d tables, with %d regions and 2 replicas each", len(datanodeSpeeds), numTables, regionsPerTable)
	return nil
}

func (d *demo) configureScheduler(ctx context.Context, change *metasrvpb.ConfigureSchedulerRequest) error {
	_, err := d.client.Scheduler().ConfigureScheduler(ctx, change)
	return err
}

// setBalancingMode turns balancing by load on or off.
func (d *demo) setBalancingMode(ctx context.Context, mode metasrvpb.PolicyMode) error {
	return errors.Join(d.setMode(ctx, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, mode), d.setMode(ctx, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, mode))
}

func (d *demo) setMode(ctx context.Context, policy metasrvpb.SchedulerPolicy, mode metasrvpb.PolicyMode) error {
	return d.configureScheduler(ctx, &metasrvpb.ConfigureSchedulerRequest{
		Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{Policy: policy, Mode: mode}},
	})
}

// runPhases runs the workload through the demo's phases: unbalanced, balancing, and with a new hot
// table. It then prints the report.
func (d *demo) runPhases(ctx context.Context, db *sql.DB) error {
	if err := d.createTables(ctx, db); err != nil {
		return err
	}
	d.load = newWorkload(d.cluster.Frontends[0].HTTP, d.writesPerSecond)
	var background sync.WaitGroup
	defer background.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	background.Go(func() { d.load.run(loading) })
	background.Go(func() { d.monitor(loading) })

	d.out.Print("clients write %.0f times a second, about half of that to table t0, and nothing may move", d.writesPerSecond)
	before, err := d.wait(ctx, d.duration/4)
	if err != nil {
		return err
	}
	if err := d.replay.record(ctx, d.cluster.Endpoints()[0]); err != nil {
		return err
	}
	if err := d.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_AUTO); err != nil {
		return err
	}
	d.out.Print("the cluster is recorded as a scenario, and metasrv may balance the load")
	balancing, err := d.wait(ctx, d.duration*3/8)
	if err != nil {
		return err
	}
	balanced, err := d.waitWithBalancingOff(ctx)
	if err != nil {
		return err
	}
	d.load.hottestTable.Store(numTables - 1)
	d.out.Print("table t%d becomes the hottest one", numTables-1)
	changed, err := d.wait(ctx, d.duration*3/8)
	if err != nil {
		return err
	}
	stop()
	background.Wait()
	d.out.Print("clients have stopped\n")
	err = d.report(before, []namedSpan{
		{"before", lastReportWindow(before)}, {"balanced", balanced}, {"new hot table", timeSpan{changed.begin, changed.begin.Add(loadWindow)}}, {"in the end", lastReportWindow(changed)},
	})
	return errors.Join(err, d.reportReplay(ctx, phaseSpans{before, balancing, balanced}))
}

// waitWithBalancingOff turns balancing off for one reportWindow, and returns that interval for
// measurement. Replica copies would distort the result, because they can keep a slow datanode busy
// for seconds.
func (d *demo) waitWithBalancingOff(ctx context.Context) (timeSpan, error) {
	if err := d.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_OFF); err != nil {
		return timeSpan{}, err
	}
	if err := d.cluster.Wait(ctx, "the last move has ended", func() bool {
		running, err := d.client.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
		return err == nil && len(running.GetProcedures()) == 0
	}); err != nil {
		return timeSpan{}, err
	}
	d.out.Print("nothing may move for %s, in which the spread is measured", reportWindow)
	held, err := d.wait(ctx, reportWindow)
	if err != nil {
		return held, err
	}
	return held, d.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
}

// lastReportWindow returns the last reportWindow of s, or all of s if it is shorter.
func lastReportWindow(s timeSpan) timeSpan {
	return timeSpan{s.end.Add(-min(reportWindow, s.end.Sub(s.begin))), s.end}
}

// wait sleeps for length and returns the elapsed interval. It fails if a cluster process exits
// meanwhile.
func (d *demo) wait(ctx context.Context, length time.Duration) (timeSpan, error) {
	s := timeSpan{begin: time.Now()}
	for end := s.begin.Add(length); time.Now().Before(end); {
		if !loadgen.Sleep(ctx, time.Second) {
			return s, ctx.Err()
		}
		if err := d.cluster.CheckRunning(); err != nil {
			return s, err
		}
	}
	s.end = time.Now()
	return s, nil
}

// monitor samples datanode utilisation every second and prints new scheduler decisions, until ctx
// is done.
func (d *demo) monitor(ctx context.Context) {
	for loadgen.Sleep(ctx, time.Second) {
		nodes, err := d.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
		if err == nil {
			d.utilisation.add(time.Now(), nodes.GetNodes(), utilisation)
			d.served.add(time.Now(), nodes.GetNodes(), servedLoad)
		}
		decisions, err := d.client.Scheduler().ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{})
		if err == nil {
			for _, text := range d.decisions.add(decisions.GetDecisions()) {
				d.out.Print("%s", text)
			}
		}
	}
}

// report prints the results, and returns an error if they miss the targets. periods[0] and
// periods[1] must be the same workload before and after balancing.
func (d *demo) report(before timeSpan, periods []namedSpan) error {
	d.out.PrintRaw("Use of the datanodes, relative to their speed:\n\n" + d.utilisation.formatTable(datanodeSpeeds, periods))
	written, moves := &d.load.written, d.decisions.executionSpans()
	quiet, moving := written.latencyDuring(before), written.latencyDuring(moves...)
	d.out.PrintRaw(fmt.Sprintf("\n%d changes were executed. Writes of clients:\n\nbefore         %s\nduring moves   %s\nin the end     %s\n\n",
		len(moves), quiet, moving, written.latencyDuring(periods[len(periods)-1].span)))
	if failed, err := written.failures(); failed > 0 {
		return fmt.Errorf("%d writes failed; the last error: %w", failed, err)
	}
	if len(moves) == 0 {
		return errors.New("metasrv has moved nothing, although the load was uneven")
	}
	if err := d.utilisation.checkImbalanceReduced(periods[0], periods[1]); err != nil {
		return err
	}
	if moving.count > 0 && moving.p99 > 2*quiet.p99 {
		return fmt.Errorf("moves raised the p99 of writes from %s to %s, which is more than twice; "+
			"if other programs keep this machine busy, try again without them", quiet.p99, moving.p99)
	}
	return nil
}

// reportReplay prints the load imbalance of the real cluster and of its simulation. It returns an
// error if they differ too much.
func (d *demo) reportReplay(ctx context.Context, p phaseSpans) error {
	spreads, err := d.replay.compareWithMeasured(ctx, &d.served, p)
	if err != nil {
		return err
	}
	d.out.PrintRaw("Spread (CV) in the cluster, and in metactl simulate from the recorded scenario:\n\n" + comparisonTable(spreads) + "\n")
	return checkReplayMatches(spreads)
}
