package control

import (
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Outage counts failed datanodes, to compare them with max_failed_percent.
type Outage struct {
	// Nodes is the number of datanodes, of which Failed have failed.
	Nodes, Failed int
	// Stopped is the number of failed datanodes that have announced their stop.
	Stopped int
	byZone  map[string]zoneCount
}

type zoneCount struct{ nodes, failed int }

// Add counts a datanode, unless it was drained and has stopped.
func (o *Outage) Add(s heartbeat.NodeStatus, failed bool) {
	if s.HasLeft() {
		return
	}
	if o.byZone == nil {
		o.byZone = map[string]zoneCount{}
	}
	zone := s.Record.GetInfo().GetLabels()["zone"]
	count := o.byZone[zone]
	o.Nodes++
	count.nodes++
	if failed {
		o.Failed++
		count.failed++
	}
	if failed && !s.StoppingSince.IsZero() {
		o.Stopped++
	}
	o.byZone[zone] = count
}

// Exceeds reports whether more datanodes have failed than the settings allow. With zone_failover,
// any one zone may be left out, if a datanode works elsewhere.
func (o *Outage) Exceeds(c *storagepb.ClusterConfig) bool {
	for zone, count := range o.byZone {
		nodes, failed := o.Nodes-count.nodes, o.Failed-count.failed
		if c.GetZoneFailover() && zone != "" && failed < nodes && !exceedsLimit(failed, nodes, c) {
			return false
		}
	}
	return exceedsLimit(o.Failed, o.Nodes, c)
}

func exceedsLimit(failed, nodes int, c *storagepb.ClusterConfig) bool {
	return failed > 1 && failed*100 > nodes*int(c.GetMaxFailedPercent())
}

// IsDueToStops reports whether the failures without an announced stop are within the limit.
func (o *Outage) IsDueToStops(c *storagepb.ClusterConfig) bool {
	return !exceedsLimit(o.Failed-o.Stopped, o.Nodes, c)
}

// CriticalZone returns the largest zone whose loss would stop failover to the other zones, and its
// number of datanodes. It returns "" if there is none.
func (o *Outage) CriticalZone(c *storagepb.ClusterConfig) (zone string, nodes int) {
	for _, name := range slices.Sorted(maps.Keys(o.byZone)) {
		if n := o.byZone[name].nodes; name != "" && n > nodes && n < o.Nodes && !c.GetZoneFailover() && exceedsLimit(n, o.Nodes, c) {
			zone, nodes = name, n
		}
	}
	return zone, nodes
}

// Halt returns the HaltStorm for an outage that exceeds the limit.
func (o *Outage) Halt(cause string) Halt {
	for zone, count := range o.byZone {
		if zone != "" && count.failed == o.Failed && count.nodes < o.Nodes {
			return NewHalt(HaltStorm, cause, fmt.Sprintf("bring them back, or, if zone %q is lost, let it fail over with", zone),
				"metactl config set zone-failover on", 0)
		}
	}
	command := fmt.Sprintf("metactl config set max-failed-percent %d", (o.Failed*100+o.Nodes-1)/o.Nodes)
	return NewHalt(HaltStorm, cause, "bring them back, or, if they are lost, raise the limit with", command, 0)
}
