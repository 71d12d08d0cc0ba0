package hot

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// recentLoad returns the load of a replica. The reports of a silent node say nothing about it.
func recentLoad(node *heartbeat.NodeStatus, r *heartbeat.RegionReport) heartbeat.RecentLoad {
	if node.State != metasrvpb.NodeState_NODE_STATE_LIVE {
		return heartbeat.RecentLoad{}
	}
	return node.RecentLoad(r)
}

func rateOf(l heartbeat.RecentLoad) load.Load {
	return load.Load{Read: float32(l.Reads), Write: float32(l.Writes)}
}

// regionLoad has the reads of a region's replicas, and the writes of its leader.
type regionLoad struct {
	load.Load
	// leader is zero unless a live node reports the region leader.
	leader heartbeat.RecentLoad
}

func (l *regionLoad) add(replica heartbeat.RecentLoad, leads bool) {
	l.Read += float32(replica.Reads)
	if leads && replica != (heartbeat.RecentLoad{}) {
		l.Write, l.leader = float32(replica.Writes), replica
	}
}

// busyRegions returns an empty regionLoad for each region that has a history of minutes.
func (s Source) busyRegions() map[metasrv.RegionID]regionLoad {
	busy := map[metasrv.RegionID]regionLoad{}
	if s.History != nil {
		for _, id := range s.History.BusyRegionIDs() {
			busy[id] = regionLoad{}
		}
	}
	return busy
}

// withHistory completes a young average from the load history. An average is young after a change
// of the region leader or the metasrv leader, and after a restart of the node.
func (s Source) withHistory(id metasrv.RegionID, l regionLoad) load.Load {
	missing := float32(l.leader.MissingWeight())
	if l.leader.Age == 0 || missing == 0 || s.History == nil {
		return l.Load
	}
	if earlier, known := s.History.LoadBefore(id, s.Now.Add(-l.leader.Age)); known {
		l.Read += missing * (earlier.Read - l.Read)
		l.Write += missing * (earlier.Write - l.Write)
	}
	return l.Load
}
