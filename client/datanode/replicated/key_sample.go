package replicated

import (
	"cmp"
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// maxSampledKeyBytes bounds the memory of a sample. Longer keys are cut, so that they fit a
	// heartbeat and can be split points.
	maxSampledKeyBytes = 4000
	// sampledRowOverhead estimates the bytes that a store needs beside a row's key and value.
	sampledRowOverhead = 16
	// These are the sizes of a write and a read capacity unit, as client.UnitCounter has them.
	writeUnitBytes, readUnitBytes = 1 << 10, 4 << 10
)

// recordKey offers the key of a request to the sampler from which metasrv plans splits. units is
// the request's load.
func (s *service) recordKey(route *datanode.Route, key []byte, units int) {
	s.node.RecordKeys(metasrv.RegionID(route.GetRegionId()), units, func(int, string) (partition.Value, bool) {
		return partition.Bytes(key[:min(len(key), maxSampledKeyBytes)]), true
	})
}

// SampleRows implements datanode.RowSampler.
func (r *replica) SampleRows(ctx context.Context, _ metasrv.RegionID, _ []string, limit int) ([][]partition.Value, error) {
	sample := datanode.RowSample{Limit: limit}
	err := r.backend.scan("", "", func(key string, value []byte) bool {
		sample.Add(len(key)+len(value)+sampledRowOverhead, func() []partition.Value { return frontend.Key(key[:min(len(key), maxSampledKeyBytes)]) })
		return ctx.Err() == nil
	})
	return sample.Keys(), cmp.Or(err, ctx.Err())
}
