package cluster

import (
	"context"
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// truncateTimeout leaves a truncation the time to wait for a region that moves.
const truncateTimeout = 5 * time.Minute

// Truncate deletes all rows of t. It returns the errors of client.Client.TruncateTable.
func (c *Cluster) Truncate(ctx context.Context, t *Table) error {
	ctx, cancel := context.WithTimeout(ctx, truncateTimeout)
	defer cancel()
	found, err := c.catalog.GetTable(ctx, &metasrvpb.GetTableRequest{TableName: tableNameProto(t.Name)})
	if err == nil && found.GetTable().GetId() != uint64(t.ID) { // t is from before a rename or a drop
		c.routes.Invalidate(t.Name, 0)
		return tableChangedError(t)
	}
	if err == nil {
		err = c.cfg.Client.TruncateTableByID(ctx, t.ID)
	}
	if err != nil {
		return fmt.Errorf("truncate table %s: %w", t.Name, err)
	}
	c.routes.Invalidate(t.Name, 0) // after an error, metasrv may be unable to send another route
	return nil
}
