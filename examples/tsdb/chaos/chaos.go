package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/links"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

const (
	numMembers   = 3
	numDatanodes = 5
	numFrontends = 2
	// writeTimeout is the write timeout of the frontends. It is longer than any fault.
	writeTimeout = "45s"
	// repairAfter is how long a node must be silent before metasrv rebuilds its replicas on other
	// nodes. It must not be shorter than the time after which a node counts as down.
	repairAfter = "10s"
)

// errViolation means that the run has found a violation, such as a lost row. The details were
// printed.
var errViolation = errors.New("a promise was broken")

// errWrongData is an errViolation in which only rows or datanode journals are wrong. A run with a
// deliberately disabled safety check must fail with this error.
var errWrongData = fmt.Errorf("%w: rows or journals are wrong", errViolation)

// chaosRun is the state of one chaos run.
type chaosRun struct {
	config
	out           *local.StepPrinter
	cluster       *local.Cluster
	links         *links.ProxyNetwork
	client        *client.Client
	dbs           []*sql.DB
	load          *workload
	leaderHistory *leaderHistory
	journalIndex  *journalIndex
	routes        *routeHistory
	columns       columnHistory
	lock          mutualExclusionChecker
	election      mutualExclusionChecker
	faults        *faultInjector
	// backups lists the paths of the saved backups.
	backups []string
	// moves maps the id of each region move decision to its last seen state.
	moves map[uint64]metasrvpb.DecisionState

	// stopFaults stops fault injection. It is called at the end of the run or after the first
	// violation.
	stopFaults context.CancelFunc
	// exitWatchers tracks the goroutines that wait for child processes to exit.
	exitWatchers sync.WaitGroup

	mu sync.Mutex
	// violations counts all violations. wrongData counts those found in rows or datanode journals.
	violations, wrongData int
	// expectedExits holds the processes whose exit is expected and is not a violation.
	expectedExits map[*proc.Process]expectedExit
}

// reportViolation reports a violation and ends the run.
func (c *chaosRun) reportViolation(err error) {
	c.mu.Lock()
	c.violations++
	n := c.violations
	c.mu.Unlock()
	if n <= 10 {
		c.out.Print("VIOLATION (%s): %v", c.origin(), err)
	}
	c.stopFaults()
}

// reportIfError reports err as a violation, unless it is nil.
func (c *chaosRun) reportIfError(err error) {
	if err != nil {
		c.reportViolation(err)
	}
}

// reportWrongData reports a violation found in rows or datanode journals, and stops the run.
func (c *chaosRun) reportWrongData(err error) {
	c.mu.Lock()
	c.wrongData++
	c.mu.Unlock()
	c.reportViolation(err)
}

func (c *chaosRun) hasViolations() bool { return c.violationError() != nil }

// violationError returns errWrongData or errViolation if the run has found violations.
func (c *chaosRun) violationError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch c.violations {
	case 0:
		return nil
	case c.wrongData:
		return errWrongData
	}
	return errViolation
}

func (c *chaosRun) run(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "metasrv-chaos-")
	if err != nil {
		return err
	}
	c.out.Print("%s, for %s; %s makes the same faults again; data and logs in %s", c.origin(), c.describeRunLength(), c.repeatCommand(), dir)
	c.links = links.New()
	if c.cluster, err = local.New(dir, c.bin, local.ClusterSize{Members: numMembers, Datanodes: numDatanodes, Frontends: numFrontends}); err != nil {
		return err
	}
	if c.isUpgrade() {
		c.useOldRelease()
	} else {
		c.useOldNodes()
	}
	err = c.runAndVerify(ctx)
	c.close()
	if err = cmp.Or(err, c.violationError()); err == nil {
		err = c.checkNotVacuous()
	}
	if err == nil {
		c.out.Print("nothing acknowledged was lost, missed or there twice (%s)", c.origin())
		err = c.faults.checkAllInjected()
	}
	if c.keepData || err != nil && !c.isExpectedFailure(err) {
		c.out.Print("data and logs stay in %s", dir)
		return errors.Join(err, c.saveSchedule(dir))
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// runAndVerify starts the cluster, injects faults, and verifies the rows. It does not return
// violations: call violationError for those.
func (c *chaosRun) runAndVerify(ctx context.Context) error {
	faultCtx, end := context.WithCancel(ctx)
	defer end()
	c.stopFaults = end
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.watchLeaders(ctx)() // a leader can also change while the rows are verified
	if err := c.runWithFaults(ctx, faultCtx); err != nil || c.hasViolations() {
		return err
	}
	return c.verify(ctx)
}

// checkNotVacuous returns an error if the run passed vacuously, for example because no row was
// acknowledged.
func (c *chaosRun) checkNotVacuous() error {
	_, acknowledged := c.load.rowCounts()
	for _, n := range []struct {
		count int
		none  string
	}{
		{c.faults.totalInjected(), "no fault was made"},
		{acknowledged, "no row was acknowledged"},
		{int(c.load.reads.Load() - c.load.failedReads.Load()), "no read was served"},
		{c.lock.acquisitions(), "no client had the lock"},
		{c.election.acquisitions(), "no client won the election"},
	} {
		if n.count == 0 {
			return fmt.Errorf("%s: %s in %s, so the run proves nothing", c.origin(), n.none, c.describeRunLength())
		}
	}
	return nil
}

func (c *chaosRun) close() {
	for _, db := range c.dbs {
		_ = db.Close()
	}
	if c.client != nil {
		_ = c.client.Close()
	}
	c.killAll()
	c.links.Close()
}

// watchLeaders records the region leaders and the routes until stop is called.
func (c *chaosRun) watchLeaders(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { c.leaderHistory.watch(ctx, c.client, c.routes, c.reportViolation) })
	return func() {
		cancel()
		watching.Wait()
	}
}

// runWithFaults runs the workload and injects faults until c.duration has passed or faultCtx is
// done. It then waits for the cluster to recover.
func (c *chaosRun) runWithFaults(ctx, faultCtx context.Context) error {
	clients, stop := context.WithCancel(ctx)
	defer stop()
	if c.hasDuration() && !c.isUpgrade() {
		var cancel context.CancelFunc
		faultCtx, cancel = context.WithTimeout(faultCtx, c.duration)
		defer cancel()
	}
	var working sync.WaitGroup
	c.load = newWorkload(c.dbs, c.reportWrongData)
	c.lock.resourceName, c.election.resourceName = "lock", "leadership"
	c.lock.retryTimeouts, c.election.retryTimeouts = c.overloaded, c.overloaded
	if c.disabledCheck != "" {
		c.load.writePause /= 10 // so that more writes are in progress when a node is paused
	}
	for w := range numWriters {
		working.Go(func() { c.load.writeEventsTable(clients, w) })
		working.Go(func() { c.load.writeLatestTable(clients, w) })
	}
	for r := range numReaders {
		working.Go(func() { c.load.runReader(clients, r) })
	}
	for w := range numSpreadWriters {
		working.Go(func() { c.load.writeSpreadTable(clients, w) })
	}
	for frontend := range c.dbs {
		working.Go(func() { c.load.readSpreadTable(clients, frontend) })
	}
	for range numContenders {
		working.Go(func() { c.lock.runContender(clients, c.client, acquireLock, c.reportViolation) })
		working.Go(func() { c.election.runContender(clients, c.client, winElection, c.reportViolation) })
	}
	working.Go(func() { c.reportProgress(faultCtx) })
	c.faults = newFaultInjector(c)
	disturb := c.faults.runRounds
	if c.isUpgrade() {
		disturb = c.faults.runUpgrade
	} else if c.replay != nil {
		disturb = c.faults.runReplay
	}
	err := disturb(faultCtx)
	c.stopFaults()
	c.out.Print("the faults are over: %s", c.faults.formatCounts())
	c.out.Print("the lock was acquired %d times and the election won %d times, each by one client at a time", c.lock.acquisitions(), c.election.acquisitions())
	if err == nil && c.balance && !c.hasViolations() {
		err = c.stopBalancing()
	}
	if err == nil && !c.hasViolations() {
		err = c.awaitFullRecovery(ctx)
	}
	stop()
	working.Wait()
	return err
}

// reportProgress periodically prints workload statistics and verifies the datanode journals.
func (c *chaosRun) reportProgress(ctx context.Context) {
	for n := 1; loadgen.Sleep(ctx, 5*time.Second); n++ {
		if n%3 == 0 {
			c.printSummary()
		}
		if _, err := c.verifyJournals(); err != nil {
			c.reportViolation(err)
		}
	}
}

func (c *chaosRun) printSummary() {
	all, known := c.load.rowCounts()
	last := ""
	if f := c.load.lastFailure.Swap(nil); f != nil {
		last = "; last failure: " + *f
	}
	c.out.Print("%d rows sent, %d acknowledged; %d writes, %d failed, the slowest took %s; %d reads, %d failed%s", all, known,
		c.load.writes.Load(), c.load.failedWrites.Load(), time.Duration(c.load.slowestWrite.Swap(0)).Round(time.Millisecond),
		c.load.reads.Load(), c.load.failedReads.Load(), last)
}

// start starts the processes behind proxies, and prepares the cluster.
func (c *chaosRun) start(ctx context.Context) (err error) {
	for _, m := range c.cluster.Members {
		if m.DialGRPC, err = c.links.StartProxy(m.Machine, m.GRPC); err != nil {
			return err
		}
		if m.DialRaft, err = c.links.StartProxy(m.Machine, m.Raft); err != nil {
			return err
		}
	}
	c.links.RegisterProcess("chaos", os.Getpid())
	for _, m := range c.cluster.Members {
		if err := c.startMember(m); err != nil {
			return err
		}
	}
	if err := c.cluster.Wait(ctx, "a metasrv leader", func() bool { return c.cluster.Leader(ctx) != nil }); err != nil {
		return err
	}
	for i, d := range c.cluster.Datanodes {
		if c.balance {
			d.Speed = balanceSpeeds[i]
		}
		if d.DialAddr, err = c.links.StartProxy(datanodeName(d), d.Addr); err != nil {
			return err
		}
		d.Zone = fmt.Sprintf("zone-%d", d.ID%3)
		d.Journal = c.journalFile(d.ID)
	}
	first := c.cluster.Datanodes
	if c.isUpgrade() {
		first = first[:numDatanodes-1]
	}
	for _, d := range first {
		if err := c.startDatanode(d); err != nil {
			return err
		}
	}
	for _, f := range c.cluster.Frontends {
		if err := c.startFrontend(f); err != nil {
			return err
		}
	}
	if err := c.connect(); err != nil {
		return err
	}
	if err := c.cluster.Wait(ctx, "live datanodes and frontends", func() bool {
		healthy := local.CountLiveDatanodes(ctx, c.client) == len(first)
		for _, f := range c.cluster.Frontends {
			healthy = healthy && f.Healthy(ctx)
		}
		return healthy
	}); err != nil {
		return err
	}
	c.out.Print("%d members, %d datanodes and %d frontends run", numMembers, len(first), numFrontends)
	return c.setUpCluster(ctx)
}

// setUpCluster creates the tables, configures the scheduler, and saves the first backup.
func (c *chaosRun) setUpCluster(ctx context.Context) error {
	c.leaderHistory, c.journalIndex, c.moves = newLeaderHistory(), newJournalIndex(), map[uint64]metasrvpb.DecisionState{}
	c.routes, c.columns.marks = newRouteHistory(), map[uint64]string{}
	for _, statement := range []string{createEventsTableSQL, createLatestTableSQL, createSpreadTableSQL} {
		if _, err := c.dbs[0].ExecContext(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	if err := c.recordFirstRoutes(ctx); err != nil {
		return err
	}
	if !c.isUpgrade() {
		retention := &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: uint64(time.Hour.Milliseconds())}
		if _, err := c.client.Cluster().Configure(ctx, &metasrvpb.ConfigureRequest{Change: retention}); err != nil {
			return err
		}
	}
	if c.balance {
		if err := c.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_AUTO); err != nil {
			return err
		}
	}
	_, err := c.saveBackup(ctx, cmp.Or(c.oldRelease.Metactl, c.bin.Metactl))
	return err
}

func (c *chaosRun) recordFirstRoutes(ctx context.Context) error {
	request := &metasrvpb.RouteRequest{}
	for _, table := range workloadTables {
		request.TableNames = append(request.TableNames, tableName(table))
	}
	resp, err := c.client.Router().Route(ctx, request)
	for _, route := range resp.GetTableRoutes() {
		err = errors.Join(err, c.routes.record(route, resp.GetPeers()))
	}
	if n := len(c.routes.regionIDs()); err == nil && n != totalRegions {
		return fmt.Errorf("the routes have %d regions, want %d", n, totalRegions)
	}
	return err
}

// discardLogger silences the MySQL driver, which would log every connection that a fault breaks.
type discardLogger struct{}

func (discardLogger) Print(...any) {}

func (c *chaosRun) connect() (err error) {
	_ = mysql.SetLogger(discardLogger{}) // the only error is a nil logger
	var direct []string
	for _, m := range c.cluster.Members {
		direct = append(direct, m.GRPC)
	}
	if c.client, err = client.New(client.Config{Endpoints: direct}); err != nil {
		return err
	}
	for i, f := range c.cluster.Frontends {
		dsn := "root@tcp(" + f.MySQL + ")/public?timeout=2s"
		if i > 0 && f.ReleaseBinary == "" { // the first frontend reads from followers
			dsn += "&tsdb_read_from='leader'"
		}
		db, err := sql.Open("mysql", dsn)
		if err != nil {
			return err
		}
		db.SetMaxIdleConns(2*numWriters + numReaders)
		c.dbs = append(c.dbs, db)
	}
	return nil
}

func (c *chaosRun) startMember(m *local.Member) error {
	args := []string{"--repair-after", repairAfter}
	if c.balance {
		args = append(args, "--load-window", loadWindow.String())
	}
	if c.overloaded {
		// Use longer timeouts, so that stalls of an overloaded machine don't trigger elections or
		// expire leases.
		args = append(args, "--election-timeout", "2s", "--region-lease", "10s")
	}
	if err := c.cluster.StartMember(m, args...); err != nil {
		return err
	}
	c.watchProcess(m.Machine, m.Process)
	return nil
}

func (c *chaosRun) startDatanode(d *local.Datanode) error {
	if err := c.cluster.StartDatanode(d); err != nil {
		return err
	}
	c.watchProcess(datanodeName(d), d.Process)
	return nil
}

// dialDatanode connects directly to d, bypassing the fault-injection proxy at its advertised
// address.
func dialDatanode(d *local.Datanode) (*grpc.ClientConn, error) {
	return grpc.NewClient(d.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
}

func (c *chaosRun) startFrontend(f *local.Frontend) error {
	if err := c.cluster.StartFrontend(f, "--write-timeout", writeTimeout); err != nil {
		return err
	}
	c.watchProcess(frontendName(f), f.Process)
	return nil
}

// datanodeName and frontendName return the names by which the fault-injection proxies identify a
// process.
func datanodeName(d *local.Datanode) string { return fmt.Sprintf("d%d", d.ID) }
func frontendName(f *local.Frontend) string { return fmt.Sprintf("f%d", f.ID) }
