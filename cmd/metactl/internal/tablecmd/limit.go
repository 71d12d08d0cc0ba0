package tablecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// limitStatsTimeout is short, because "table get" also works without a metasrv leader.
const limitStatsTimeout = 2 * time.Second

// addLimitRows shows the use of a table's limits, if it has any.
func addLimitRows(ctx context.Context, c *client.Client, g *output.Grid, t *metasrvpb.Table) {
	if !schema.HasLimit(t.GetSchema()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limitStatsTimeout)
	defer cancel()
	var stats *metasrvpb.TableStats
	resp, err := c.Cluster().GetTableStats(ctx, &metasrvpb.GetTableStatsRequest{TableIds: []uint64{t.GetId()}})
	if err == nil && len(resp.Tables) > 0 {
		stats = resp.Tables[0]
	}
	addRow := func(title, option, unit string, s *metasrvpb.LimitStats) {
		if limit := t.GetSchema().GetOptions()[option]; limit != "" {
			g.Row(title, describeLimit(limit, unit, s))
		}
	}
	addRow("Read limit", schema.OptionMaxRCUs, "RCU/s", stats.GetReadLimit())
	addRow("Write limit", schema.OptionMaxWCUs, "WCU/s", stats.GetWriteLimit())
	if nodes := stats.GetUnlimitedNodeIds(); len(nodes) > 0 {
		g.Row("Not enforced by", fmt.Sprintf("%s, such as node %d", plural.Count(len(nodes), "datanode"), nodes[0]))
	}
}

// describeLimit returns a limit with its current use. s is nil if the use is unknown.
func describeLimit(limit, unit string, s *metasrvpb.LimitStats) string {
	if s == nil {
		return fmt.Sprintf("%s %s; no metasrv leader reports its use", limit, unit)
	}
	return fmt.Sprintf("%s %s; now serving %.0f %s and refusing %.0f %s", limit, unit, s.Served, unit, s.Refused, unit)
}
