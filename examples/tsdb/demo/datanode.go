package main

import (
	"context"
	"errors"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// killDatanode kills the datanode that leads the most regions. It shows that all rows can still be
// read and written. Then it restarts the datanode.
func (d *demo) killDatanode(ctx context.Context, w *metricsWriter) error {
	// Wait until all followers are in sync and able to take over. On a busy machine, one may have
	// fallen behind.
	inSync := func() bool { return local.AllReplicasInSync(ctx, d.client) }
	if err := d.wait(ctx, "all replicas to be in sync", inSync); err != nil {
		return err
	}
	victim, led, err := d.busiestDatanode(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	victim.Process.Kill()
	victim.Process = nil
	d.out.Print("datanode %d killed (kill -9), which led %d regions, still writing", victim.ID, led)
	read := time.Now()
	var rows int
	done := d.out.ReportWaiting("a read without the datanode")
	err = d.db.QueryRowContext(ctx, "SELECT COUNT(*) FROM metrics").Scan(&rows)
	done()
	if err != nil {
		return err
	}
	d.out.Print("%d rows were read without it, in %s", rows, time.Since(read).Round(time.Millisecond))
	acknowledged := w.acknowledged.Load()
	// Wait for two batches, because the first may have been sent before the kill.
	if err := d.wait(ctx, "writes to go on", func() bool { return w.acknowledged.Load() >= acknowledged+2 }); err != nil {
		return err
	}
	d.out.Print("all regions are written again %s after the kill, led by other nodes", time.Since(began).Round(time.Millisecond))
	if err := d.cluster.StartDatanode(victim); err != nil {
		return err
	}
	began = time.Now()
	if err := d.wait(ctx, "the datanode to get what it missed", inSync); err != nil {
		return err
	}
	d.out.Print("datanode %d restarted from its folder, and is in sync again after %s", victim.ID, time.Since(began).Round(time.Millisecond))
	return nil
}

// busiestDatanode returns the datanode that leads the most regions, and the number of these
// regions.
func (d *demo) busiestDatanode(ctx context.Context) (*local.Datanode, uint32, error) {
	resp, err := d.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
	if err != nil {
		return nil, 0, err
	}
	var victim *local.Datanode
	var maxLeaders uint32
	for i, n := range resp.GetNodes() {
		if n.GetRegionLeaders() > maxLeaders {
			victim, maxLeaders = d.cluster.Datanodes[i], n.GetRegionLeaders()
		}
	}
	if victim == nil {
		return nil, 0, errors.New("no datanode leads a region")
	}
	return victim, maxLeaders, nil
}
