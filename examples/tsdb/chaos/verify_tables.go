package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// verifyTables checks what the changes of tables have left.
func (c *chaosRun) verifyTables(ctx context.Context) error {
	latest, err := c.observeSchema(ctx)
	if err != nil {
		return err
	}
	for frontend, db := range c.dbs {
		err = errors.Join(err, c.checkColumn(ctx, db))
		for w := range numSpreadWriters {
			err = errors.Join(err, c.load.checkSpreadTable(frontend, w, 0, w%2 == 0))
		}
	}
	c.faults.retry("the datanodes have the latest schema, and only the replicas of the routes", func(ctx context.Context) error {
		regions := c.faults.snapshotRegions(ctx)
		err := checkSchemaVersions(regions, latest)
		for _, d := range c.cluster.Datanodes {
			err = errors.Join(err, checkNoLeftovers(ctx, d, regions))
		}
		return err
	})
	return err
}

func checkSchemaVersions(regions regionSnapshot, table *metasrvpb.Table) error {
	for id, r := range regions {
		for _, p := range r.GetReplicas() {
			got, want := p.GetStat().GetSchemaVersion(), table.GetSchema().GetVersion()
			if uint64(metasrv.RegionID(id).Table()) == table.GetId() && want > 0 && got != want {
				return fmt.Errorf("%s has the schema version %d, not %d", describeReplica(p), got, want)
			}
		}
	}
	return nil
}

func checkNoLeftovers(ctx context.Context, d *local.Datanode, regions regionSnapshot) error {
	conn, err := dialDatanode(d)
	if err != nil {
		return err
	}
	defer conn.Close()
	resp, err := tsdbpb.NewDatanodeClient(conn).Status(ctx, &tsdbpb.StatusRequest{})
	for _, has := range resp.GetReplicas() {
		if !slices.ContainsFunc(regions[has.GetRegionId()].GetReplicas(), func(p *metasrvpb.Replica) bool { return p.GetReplicaId() == has.GetReplicaId() }) {
			return fmt.Errorf("%s still has replica %d of region %d", datanodeName(d), has.GetReplicaId(), has.GetRegionId())
		}
	}
	return err
}

// truncateAll truncates each table, which shows that no procedure has left a region locked.
func (c *chaosRun) truncateAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout+c.slack)
	defer cancel()
	for _, table := range workloadTables {
		if err := c.client.TruncateTable(ctx, c.routes.route(table).Name); err != nil {
			return fmt.Errorf("the final truncation of %s: %w", table, err)
		}
	}
	return nil
}
