package observed

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// LogEnd returns the newest log that r is known to have had. It reads the logs of each node once.
// It needs the Tracker.
func (c *Cluster) LogEnd(r *storagepb.ReplicaRecord) (log succession.LogPosition, known bool, err error) {
	node := metasrv.NodeID(r.GetNodeId())
	if c.logEnds == nil {
		c.logEnds = map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition{}
	}
	if c.logEnds[node] == nil {
		if c.logEnds[node], err = c.Tracker.LogEnds(c.View, node); err != nil {
			return log, false, err
		}
	}
	log, known = c.logEnds[node][metasrv.ReplicaID(r.GetReplicaId())]
	return log, known, nil
}

// SharedWatermark returns the newest log that an owner of a shared region has reported. It needs
// the Tracker.
func (c *Cluster) SharedWatermark(region *storagepb.RegionRecord) succession.LogPosition {
	if c.View.ClusterVersion() < watermark.SharedMinVersion {
		return succession.LogPosition{}
	}
	owner := Replica(region, region.GetLeaderReplicaId())
	report, reported := c.Tracker.Region(metasrv.NodeID(owner.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(owner.GetReplicaId()))
	log := report.Log()
	if !reported || log.Sequence == 0 {
		log, _, _ = c.LogEnd(owner) // an unreadable record must not leave a region without an owner
	}
	low := watermark.Of(region)
	if log.Sequence > 0 && log.Compare(low) > 0 {
		return log
	}
	return low
}
