package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// hotRegionShare is the load of the hot region, relative to the capacity of a datanode.
	hotRegionShare = 1.0
	// splitTimeout is how long the split and the move may take together.
	splitTimeout = 4 * time.Minute
)

// splitScene has one table with one region, and two equal datanodes.
var splitScene = scene{speeds: []float64{0.03, 0.03}, play: (*demo).splitHotRegion}

// splitHotRegion loads one region until metasrv has split it and moved the halves apart.
func (d *demo) splitHotRegion(ctx context.Context, db *sql.DB) error {
	// Begin with a load window, because the region's history begins with its first mean load.
	if _, err := d.wait(ctx, time.Until(time.Now().Truncate(loadWindow).Add(loadWindow))); err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, "CREATE TABLE t0 "+tableColumns+" COMMENT 'replicas=1'"); err != nil {
		return err
	}
	nodes, err := d.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	if err != nil {
		return err
	}
	if err := errors.Join(d.setBalancingMode(ctx, metasrvpb.PolicyMode_POLICY_MODE_AUTO),
		d.setMode(ctx, metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT, metasrvpb.PolicyMode_POLICY_MODE_AUTO)); err != nil {
		return err
	}
	// A write is one capacity unit.
	d.load = newWorkload(d.cluster.Frontends[0].HTTP, hotRegionShare*float64(nodes.GetNodes()[0].GetInfo().GetCapacity().GetWcusPerSecond()))
	d.load.tables = 1
	var background sync.WaitGroup
	defer background.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	background.Go(func() { d.load.run(loading) })
	background.Go(func() { d.monitor(loading) })
	d.out.Print("clients write %.0f times a second to a table with one region, and the policy split is auto", d.load.writesPerSecond)

	before, err := d.wait(ctx, loadWindow)
	if err != nil {
		return err
	}
	if err := d.awaitHalvesApart(ctx); err != nil {
		return err
	}
	after, err := d.wait(ctx, loadWindow)
	if err != nil {
		return err
	}
	stop()
	background.Wait()
	return d.reportSplit(ctx, db, namedSpan{"one region", before}, namedSpan{"halves apart", after})
}

// awaitHalvesApart waits until each datanode leads a region of the table.
func (d *demo) awaitHalvesApart(ctx context.Context) error {
	name := &metasrvpb.TableName{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema, TableName: "t0"}
	for deadline := time.Now().Add(splitTimeout); time.Now().Before(deadline); {
		if _, err := d.wait(ctx, time.Second); err != nil {
			return err
		}
		routes, err := d.client.Router().Route(ctx, &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{name}})
		if err != nil {
			return err
		}
		leaders := map[uint64]bool{}
		for _, r := range routes.GetTableRoutes()[0].GetRegionRoutes() {
			leaders[r.GetLeaderPeerIndex()] = true
		}
		if len(leaders) > 1 {
			d.out.Print("the halves are on different datanodes")
			return nil
		}
	}
	return fmt.Errorf("the hot region was not split and moved apart within %s; "+
		"if other programs keep this machine busy, try again without them", splitTimeout)
}

// reportSplit prints the results, and checks the load and the rows.
func (d *demo) reportSplit(ctx context.Context, db *sql.DB, before, after namedSpan) error {
	written := &d.load.written
	d.out.PrintRaw("\nLoad of the datanodes, relative to their capacity:\n\n" + d.served.formatTable(d.speeds, []namedSpan{before, after}))
	d.out.PrintRaw(fmt.Sprintf("\nWrites of clients:\n\none region     %s\nsplit and move %s\nhalves apart   %s\n\n",
		written.latencyDuring(before.span), written.latencyDuring(d.decisions.executionSpans()...), written.latencyDuring(after.span)))
	if failed, err := written.failures(); failed > 0 {
		return fmt.Errorf("%d writes failed; the last error: %w", failed, err)
	}
	var rows int
	if err := db.QueryRowContext(ctx, "SELECT COUNT(*) FROM t0").Scan(&rows); err != nil {
		return err
	}
	if want := rowsPerWrite * len(written.samples); rows != want {
		return fmt.Errorf("the table has %d rows, but %d were acknowledged", rows, want)
	}
	d.out.Print("the table has all %d rows", rows)
	return d.served.checkImbalanceReduced(before, after)
}
