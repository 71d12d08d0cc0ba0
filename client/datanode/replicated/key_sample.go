package replicated

import (
	"cmp"
	"context"
	"math/rand/v2"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/router/partition"
)

// recordKey offers the key of a request to the sampler from which metasrv plans splits.
func (s *service) recordKey(route *datanode.Route, key []byte) {
	s.node.RecordKeys(metasrv.RegionID(route.GetRegionId()), 1, func(int, string) (partition.Value, bool) { return partition.Bytes(key), true })
}

// SampleRows implements datanode.RowSampler by reservoir sampling.
func (r *replica) SampleRows(ctx context.Context, _ metasrv.RegionID, _ []string, limit int) (rows [][]partition.Value, err error) {
	seen := 0
	err = r.backend.scan("", "", func(key string, _ []byte) bool {
		if seen++; seen <= limit {
			rows = append(rows, frontend.Key(key))
		} else if i := rand.IntN(seen); i < limit {
			rows[i] = frontend.Key(key)
		}
		return ctx.Err() == nil
	})
	return rows, cmp.Or(err, ctx.Err())
}
