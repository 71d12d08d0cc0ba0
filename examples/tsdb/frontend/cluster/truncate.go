package cluster

import (
	"context"
	"fmt"
	"time"
)

// truncateTimeout leaves a truncation the time to wait for a region that moves.
const truncateTimeout = 5 * time.Minute

// Truncate deletes all rows of t. It returns the errors of client.Client.TruncateTable.
func (c *Cluster) Truncate(ctx context.Context, t *Table) error {
	ctx, cancel := context.WithTimeout(ctx, truncateTimeout)
	defer cancel()
	defer c.routes.Invalidate(t.Name, 0)
	if err := c.cfg.Client.TruncateTable(ctx, t.Name); err != nil {
		return fmt.Errorf("truncate table %s: %w", t.Name, err)
	}
	return nil
}
