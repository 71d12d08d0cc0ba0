package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Regions returns the regions of a table in the order of their partitions, with the statistics of
// the latest heartbeats.
func (c *Cluster) Regions(ctx context.Context, t *Table) ([]*metasrvpb.RegionInfo, error) {
	resp, err := c.cfg.Client.ListRegions(ctx, &metasrvpb.ListRegionsRequest{TableName: tableNameProto(t.Name)})
	if err != nil {
		return nil, fmt.Errorf("list regions of %s: %w", t.Name, toReadableError(err))
	}
	slices.SortStableFunc(resp.GetRegions(), func(a, b *metasrvpb.RegionInfo) int {
		return cmp.Compare(a.GetPartitionNumber(), b.GetPartitionNumber())
	})
	return resp.GetRegions(), nil
}
