package cluster

import (
	"context"
	"fmt"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Regions returns the regions of a table, with the statistics of the latest heartbeats.
func (c *Cluster) Regions(ctx context.Context, t *Table) ([]*metasrvpb.RegionInfo, error) {
	resp, err := c.cfg.Client.ListRegions(ctx, &metasrvpb.ListRegionsRequest{TableName: tableNameProto(t.Name)})
	if err != nil {
		return nil, fmt.Errorf("list regions of %s: %w", t.Name, toReadableError(err))
	}
	return resp.GetRegions(), nil
}
