package observed

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// HasSource reports whether a region has a leader that may fill a new replica.
func (c *Cluster) HasSource(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	return leader != nil && c.Condition(leader).MayLead()
}

// LacksSource reports whether a procedure waits for its region to get a leader again. That may take
// hours, and nothing is copied meanwhile. So the procedure counts towards no limit.
func (c *Cluster) LacksSource(r *storagepb.ProcedureRecord) bool {
	if r.GetSpec().GetRegionId() == 0 {
		return false
	}
	region, err := c.Region(metasrv.RegionID(r.Spec.RegionId))
	return err == nil && region != nil && !c.HasSource(region)
}
