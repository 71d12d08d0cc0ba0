package observed

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// HasSource reports whether region has an available leader from which a new replica could copy.
func (c *Cluster) HasSource(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	return leader != nil && c.Condition(leader).MayLead()
}

// LacksSource reports whether procedure r is blocked because its region has no available leader.
// Such a procedure may copy nothing for hours, so callers exclude it from concurrency limits.
func (c *Cluster) LacksSource(r *storagepb.ProcedureRecord) bool {
	if r.GetSpec().GetRegionId() == 0 {
		return false
	}
	region, err := c.Region(metasrv.RegionID(r.Spec.RegionId))
	return err == nil && region != nil && !c.HasSource(region)
}
