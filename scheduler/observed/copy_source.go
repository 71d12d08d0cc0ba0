package observed

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// HasCopySource reports whether region has an available leader from which a new replica could copy.
func (c *Cluster) HasCopySource(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	return leader != nil && c.Condition(leader).MayLead() && !c.IsBlocked(leader)
}

// LacksCopySource reports whether procedure r is blocked because its region has no available
// leader. Such a procedure may copy nothing for hours, so callers exclude it from concurrency
// limits.
func (c *Cluster) LacksCopySource(r *storagepb.ProcedureRecord) bool {
	if r.GetSpec().GetRegionId() == 0 {
		return false
	}
	region, err := c.Region(metasrv.RegionID(r.Spec.RegionId))
	return err == nil && region != nil && !c.HasCopySource(region)
}
