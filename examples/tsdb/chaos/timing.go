package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// numTimingRegions is how many regions a datanode leads when it is killed or drained.
	numTimingRegions = 500
	// numKills is the number of failovers. The first is a setup step that moves all region leaders
	// to one datanode, and is excluded from the result.
	numKills = 6
	// leaseDuration is metasrv's default region lease duration. failoverSlack is the extra time
	// allowed for a failover after the lease expires.
	leaseDuration, failoverSlack = 3 * time.Second, 500 * time.Millisecond
	// heartbeatInterval is metasrv's default time between two heartbeats.
	heartbeatInterval = time.Second
	// restartWriteLimit is the longest that a write may take in a rolling restart.
	restartWriteLimit = 500 * time.Millisecond
	// probeAttempts is the maximum number of attempts per probe write. Few are needed, because the
	// frontend also retries internally.
	probeAttempts = 3
	drainWriters  = 4
	// leaderPollInterval is the interval for polling the region leaders. Polling faster would be
	// costly, because each poll lists all regions.
	leaderPollInterval = 100 * time.Millisecond
	drainTimeout       = 5 * time.Minute
	timingRunTimeout   = 30 * time.Minute
)

// timingRun measures the effects of a killed and of a drained datanode, with the default settings
// of all programs, but without the balancer. After a kill, it measures how long the regions accept
// no writes. During a drain, it measures what clients notice.
type timingRun struct {
	out     *local.StepPrinter
	cluster *local.Cluster
	client  *client.Client
	db      *sql.DB
	// creation is how long the creation of the table took.
	creation time.Duration
}

func measureFailoverAndDrain(ctx context.Context, bin local.Binaries, out *local.StepPrinter) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timingRunTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "metasrv-times-")
	if err != nil {
		return err
	}
	t := &timingRun{out: out}
	if t.cluster, err = local.New(dir, bin, local.ClusterSize{Members: 3, Datanodes: 3, Frontends: 1}); err != nil {
		return err
	}
	defer func() {
		t.cluster.Kill()
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err := t.start(ctx); err != nil {
		return err
	}
	defer func() { _ = t.db.Close() }()
	defer func() { _ = t.client.Close() }()
	return errors.Join(t.measureRollingRestart(ctx), t.measureFailover(ctx), t.measureDrain(ctx))
}

// start starts two datanodes and creates a table with replicas of all regions on both. Then it
// starts a third datanode.
func (t *timingRun) start(ctx context.Context) (err error) {
	_ = mysql.SetLogger(discardLogger{}) // the only error is a nil logger
	c := t.cluster
	if err := c.StartMembers(); err != nil {
		return err
	}
	if err := c.Wait(ctx, "a metasrv leader", func() bool { return c.Leader(ctx) != nil }); err != nil {
		return err
	}
	if err := errors.Join(c.StartDatanode(c.Datanodes[0]), c.StartDatanode(c.Datanodes[1]), c.StartFrontend(c.Frontends[0], "--write-timeout", writeTimeout)); err != nil {
		return err
	}
	if t.client, err = client.New(client.Config{Endpoints: c.Endpoints()}); err != nil {
		return err
	}
	if t.db, err = sql.Open("mysql", "root@tcp("+c.Frontends[0].MySQL+")/public"); err != nil {
		return err
	}
	t.db.SetMaxIdleConns(numTimingRegions) // or each probe would open and close its connection
	if err := c.Wait(ctx, "two live datanodes and a frontend", func() bool {
		return local.CountLiveDatanodes(ctx, t.client) == 2 && c.Frontends[0].Healthy(ctx)
	}); err != nil {
		return err
	}
	began := time.Now()
	if _, err := t.db.ExecContext(ctx, timingTableSQL()); err != nil {
		return err
	}
	t.creation = time.Since(began)
	t.out.Print("a table of %d regions with 2 replicas was created in %s", numTimingRegions, roundToMillis(t.creation))
	if err := c.StartDatanode(c.Datanodes[2]); err != nil {
		return err
	}
	_, err = t.probeRegions(ctx, 0)
	return err
}

// timingTableSQL returns the CREATE TABLE statement for the timing test. Key k maps to region k.
func timingTableSQL() string {
	bounds := make([]string, numTimingRegions)
	for i := range bounds {
		bounds[i] = fmt.Sprintf("PARTITION p%d VALUES LESS THAN (%d)", i, i+1)
	}
	bounds[numTimingRegions-1] = fmt.Sprintf("PARTITION p%d VALUES LESS THAN (MAXVALUE)", numTimingRegions-1)
	return "CREATE TABLE timed (k BIGINT PRIMARY KEY, v BIGINT) COMMENT 'replicas=2' PARTITION BY RANGE COLUMNS (k) (" +
		strings.Join(bounds, ", ") + ")"
}

// probeRegions concurrently writes one row to each region, with retries, and returns the sorted
// latencies. After a kill, they show how long each region was unavailable.
func (t *timingRun) probeRegions(ctx context.Context, v int) ([]time.Duration, error) {
	took, errs := make([]time.Duration, numTimingRegions), make([]error, numTimingRegions)
	var clients sync.WaitGroup
	began := time.Now()
	for k := range numTimingRegions {
		clients.Go(func() {
			statement := fmt.Sprintf("INSERT INTO timed VALUES (%d, %d)", k, v)
			for attempt := 1; ; attempt++ {
				_, err := t.db.ExecContext(ctx, statement)
				took[k] = time.Since(began)
				if err == nil || attempt == probeAttempts || !loadgen.Sleep(ctx, 100*time.Millisecond) {
					errs[k] = err
					return
				}
			}
		})
	}
	clients.Wait()
	slices.Sort(took)
	return took, errors.Join(errs...)
}

// measureFailover measures the failover time by repeatedly killing the datanode that leads all
// regions.
func (t *timingRun) measureFailover(ctx context.Context) error {
	// The balancer would move leaders back to the restarted datanode. Its transfers also trigger
	// heartbeats, which renew the lease just before the kill.
	off := &metasrvpb.PolicySetting{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Mode: metasrvpb.PolicyMode_POLICY_MODE_OFF}
	request := &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: off}}
	if _, err := t.client.Scheduler().ConfigureScheduler(ctx, request); err != nil {
		return fmt.Errorf("turn the balancer off: %w", err)
	}
	var elections, writes []time.Duration
	for n := range numKills {
		victim := t.cluster.Datanodes[n%2]
		if err := t.awaitInSync(ctx); err != nil {
			return err
		}
		led, err := t.leaderCount(ctx, victim.ID)
		if err != nil {
			return err
		}
		// Measure a fault-free baseline, which also warms up the connections.
		baseline, err := t.probeRegions(ctx, n+1)
		if err != nil {
			return err
		}
		// The lease counts from the last heartbeat, so the kills are spread evenly over the
		// interval. The median of five random points would vary by more than half a second.
		if err := t.awaitHeartbeatAge(ctx, victim.ID, heartbeatInterval*time.Duration(max(0, 2*n-1))/(2*(numKills-1))); err != nil {
			return err
		}
		victim.Process.Kill()
		elected := t.timeLeaderFailover(ctx, victim.ID)
		afterKill, err := t.probeRegions(ctx, n+1)
		if err != nil {
			return err
		}
		election, first, middle, last := <-elected, afterKill[0], afterKill[numTimingRegions/2], afterKill[numTimingRegions-1]
		t.out.Print("killed datanode %d with %d region leaders → the last led elsewhere after %s; writes to %d regions acknowledged after "+
			"%s (first), %s (median), %s (last); while all was well %s (last)", victim.ID, led, roundToMillis(election), numTimingRegions, roundToMillis(first), roundToMillis(middle),
			roundToMillis(last), roundToMillis(baseline[numTimingRegions-1]))
		if n > 0 {
			elections, writes = append(elections, election), append(writes, last)
		}
		if err := t.cluster.StartDatanode(victim); err != nil {
			return err
		}
	}
	elected, written := median(elections), median(writes)
	t.out.Print("median of %d: the last of %d regions led elsewhere after %s, written elsewhere after %s (lease %s)",
		len(elections), numTimingRegions, roundToMillis(elected), roundToMillis(written), leaseDuration)
	if written > leaseDuration+failoverSlack {
		return fmt.Errorf("the median until the last region is written elsewhere is %s, above %s", roundToMillis(written), leaseDuration+failoverSlack)
	}
	return nil
}

// awaitHeartbeatAge waits until the given time has passed since a node's next regular heartbeat.
func (t *timingRun) awaitHeartbeatAge(ctx context.Context, node uint64, age time.Duration) error {
	resp, err := t.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
	for _, n := range resp.GetNodes() {
		if n.GetPeer().GetId() == node {
			loadgen.Sleep(ctx, heartbeatInterval-time.Duration(n.GetLastHeartbeatAgeMs())*time.Millisecond+age)
		}
	}
	return err
}

func roundToMillis(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

func median(list []time.Duration) time.Duration {
	slices.Sort(list)
	return list[len(list)/2]
}

// timeLeaderFailover measures how long it takes until a datanode leads no region, according to
// metasrv.
func (t *timingRun) timeLeaderFailover(ctx context.Context, node uint64) <-chan time.Duration {
	began, elected := time.Now(), make(chan time.Duration, 1)
	go func() {
		for loadgen.Sleep(ctx, leaderPollInterval) {
			if n, err := t.leaderCount(ctx, node); err == nil && n == 0 {
				break
			}
		}
		elected <- time.Since(began)
	}()
	return elected
}

// awaitInSync waits until all replicas are in sync.
func (t *timingRun) awaitInSync(ctx context.Context) error {
	return t.cluster.Wait(ctx, "all replicas are in sync", func() bool { return local.AllReplicasInSync(ctx, t.client) })
}

// leaderCount returns how many regions a datanode leads.
func (t *timingRun) leaderCount(ctx context.Context, node uint64) (n int, err error) {
	resp, err := t.client.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	for _, r := range resp.GetRegions() {
		if leader := leaderOf(r); leader.GetPeer().GetId() == node {
			n++
		}
	}
	return n, err
}

// startWriters writes to random regions until stop is called.
func (t *timingRun) startWriters(ctx context.Context) (stop func() (writes int, slowest time.Duration, failed error)) {
	writing, cancel := context.WithCancel(ctx)
	var mu sync.Mutex
	var slowest time.Duration
	writes, failed := 0, error(nil)
	var clients sync.WaitGroup
	for range drainWriters {
		clients.Go(func() {
			for loadgen.Sleep(writing, 10*time.Millisecond) {
				began := time.Now()
				_, err := t.db.ExecContext(ctx, fmt.Sprintf("INSERT INTO timed VALUES (%d, 1)", rand.IntN(numTimingRegions)))
				mu.Lock()
				writes, slowest, failed = writes+1, max(slowest, time.Since(began)), errors.Join(failed, err)
				mu.Unlock()
			}
		})
	}
	return func() (int, time.Duration, error) {
		cancel()
		clients.Wait()
		return writes, slowest, failed
	}
}

// measureRollingRestart restarts each datanode with SIGTERM while clients write.
func (t *timingRun) measureRollingRestart(ctx context.Context) error {
	err, worst := t.awaitInSync(ctx), time.Duration(0)
	for _, d := range t.cluster.Datanodes {
		led, failed := t.leaderCount(ctx, d.ID)
		if err = errors.Join(err, failed); err != nil {
			return err
		}
		stop, began := t.startWriters(ctx), time.Now()
		err = d.Process.Stop()
		took := time.Since(began)
		loadgen.Sleep(ctx, time.Second)
		err = errors.Join(err, t.cluster.StartDatanode(d), t.awaitInSync(ctx))
		writes, slowest, failed := stop()
		t.out.Print("restarted datanode %d, which handed %d regions over in %s: the slowest of %d writes took %s", d.ID, led, roundToMillis(took), writes, roundToMillis(slowest))
		err, worst = errors.Join(err, failed), max(worst, slowest)
	}
	if err == nil && worst > restartWriteLimit {
		return fmt.Errorf("a write in the rolling restart took %s, above %s", roundToMillis(worst), restartWriteLimit)
	}
	return err
}

// measureDrain drains the datanode that leads all regions while clients write. No write may fail.
func (t *timingRun) measureDrain(ctx context.Context) error {
	if err := t.awaitInSync(ctx); err != nil {
		return err
	}
	d := t.cluster.Datanodes[numKills%2]
	led, err := t.leaderCount(ctx, d.ID)
	if err != nil {
		return err
	}
	stop := t.startWriters(ctx)
	began := time.Now()
	started, err := t.client.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{Reason: "its time is taken", Procedure: &metasrvpb.StartProcedureRequest_DrainNode{
		DrainNode: &metasrvpb.DrainNode{NodeId: d.ID},
	}})
	p := started.GetProcedure()
	for err == nil && !isFinished(p) && time.Since(began) < drainTimeout && loadgen.Sleep(ctx, 200*time.Millisecond) {
		var resp *metasrvpb.GetProcedureResponse
		resp, err = t.client.Cluster().GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: p.GetProcedureId()})
		p = resp.GetProcedure()
	}
	took := time.Since(began)
	writes, slowest, failed := stop()
	if err = errors.Join(err, failed); err != nil {
		return fmt.Errorf("drain of datanode %d: %w", d.ID, err)
	}
	if p.GetState() != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return fmt.Errorf("drain of datanode %d: %s after %s: %s", d.ID, p.GetState(), time.Since(began).Round(time.Second), p.GetError())
	}
	t.out.Print("drained datanode %d, which led %d of %d regions, in %s, %.1f times the creation of the table: "+
		"of %d writes of clients none failed, the slowest took %s",
		d.ID, led, numTimingRegions, took.Round(100*time.Millisecond), took.Seconds()/t.creation.Seconds(), writes, slowest.Round(time.Millisecond))
	return nil
}
