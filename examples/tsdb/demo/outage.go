package main

import (
	"context"
	"fmt"
	"time"
)

// outageLength is twice as long as a lease.
const outageLength = 6 * time.Second

// killAllMembers shows that rows are written and read without metasrv. Then it restarts the
// members.
func (d *demo) killAllMembers(ctx context.Context, w *metricsWriter) error {
	for _, m := range d.cluster.Members {
		m.Kill()
		m.Process = nil
	}
	began, before := time.Now(), w.acknowledged.Load()
	d.out.Print("all three members killed (kill -9), still writing")
	if err := pause(ctx, outageLength); err != nil {
		return err
	}
	expired := w.acknowledged.Load()
	if err := d.wait(ctx, "writes without metasrv", func() bool { return w.acknowledged.Load() >= expired+2 }); err != nil {
		return err
	}
	var rows int
	if err := d.db.QueryRowContext(ctx, "SELECT COUNT(*) FROM metrics").Scan(&rows); err != nil {
		return fmt.Errorf("a read without metasrv: %w", err)
	}
	d.out.Print("%s without metasrv, and all leases have ended: %d batches were written, and %d rows read",
		time.Since(began).Round(time.Second), w.acknowledged.Load()-before, rows)

	for _, m := range d.cluster.Members {
		if err := d.cluster.StartMember(m); err != nil {
			return err
		}
	}
	leader, err := d.awaitLeader(ctx, "the members to return")
	if err != nil {
		return err
	}
	d.out.Print("the members restarted from their folders, and %s is the metasrv leader", leader.ID)
	return d.awaitNodes(ctx)
}
