package replicated

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/router/partition"
)

// recordKey offers the key of a request to the sampler from which metasrv plans splits.
func (s *service) recordKey(route *datanode.Route, key []byte) {
	s.node.RecordKeys(metasrv.RegionID(route.GetRegionId()), 1, func(int, string) (partition.Value, bool) { return partition.Bytes(key), true })
}
