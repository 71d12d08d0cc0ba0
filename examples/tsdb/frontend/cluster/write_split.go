package cluster

import (
	"context"
	"math"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

// leaderlessQueueRegion is the dummy region number of each table's extra admission queue. Writes
// wait in that queue while a region has no leader.
const leaderlessQueueRegion = math.MaxUint32

// splitByRegionThrottled groups rows by region. If it has to wait for a region leader, it applies
// admission control, so that waiting writes can't exhaust the memory budget.
func (c *Cluster) splitByRegionThrottled(ctx context.Context, ws []*tableWrite, inserts []client.Insert) ([]client.WriteGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	groups, err := c.routes.SplitInsert(ctx, inserts)
	if err == nil || !isTransient(err) || len(ws) == 0 {
		return groups, err
	}
	bytes := 0
	for _, w := range ws {
		bytes += w.avgRowBytes * len(w.in.Rows)
	}
	tickets, err := c.admission.admit(regionWriteSize{metasrv.NewRegionID(ws[0].in.Table.ID, leaderlessQueueRegion), bytes})
	if err != nil {
		return nil, err
	}
	defer tickets[0].release()
	return c.splitByRegion(ctx, inserts)
}

// splitByRegion groups rows by region. It retries while a region has no leader or metasrv doesn't
// respond.
func (c *Cluster) splitByRegion(ctx context.Context, inserts []client.Insert) ([]client.WriteGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		groups, err := c.routes.SplitInsert(ctx, inserts)
		if err == nil || !isTransient(err) || ctx.Err() != nil {
			return groups, err
		}
		if sleepBeforeRetry(ctx, attempt) != nil {
			return nil, err
		}
	}
}

// approxRowsSize returns the approximate size of the rows in bytes.
func approxRowsSize(rows [][]any) int {
	const value = 16
	size := 0
	for _, row := range rows {
		size += value * len(row)
		for _, v := range row {
			switch v := v.(type) {
			case string:
				size += len(v)
			case []byte:
				size += len(v)
			}
		}
	}
	return size
}
