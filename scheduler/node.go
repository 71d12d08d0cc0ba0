package scheduler

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NodeLoad has the data of a registered node that placement needs.
type NodeLoad struct {
	ID          metasrv.NodeID
	Incarnation metasrv.Incarnation
	// Role is the role of the node. Frontends are ignored.
	Role metasrvpb.NodeRole
	// State is the state of the node. Place chooses only live nodes.
	State metasrvpb.NodeState
	// Legacy is true if the node supports only the GreptimeDB protocol. See Request.AllowLegacy.
	Legacy bool
	// Grouped is true if the node belongs to a group that replicates by itself. Such a node is
	// chosen together with its group and not separately.
	Grouped bool
	// Draining is true if the node gets no replicas, because it is being drained or was drained.
	Draining bool
	// Unable is true if the node recently failed to execute instructions. Other nodes are
	// preferred.
	Unable bool
	// Retry is true if an unable node may get a replica that no other node can take. See Add.
	Retry bool
	// Zone is the failure domain of the node. All nodes without a zone count as one zone.
	Zone string
	// Rack and Host are failure domains within the zone, or "" if they are unknown.
	Rack, Host string
	// Info has all labels of the node, for placement rules. It may be nil. Its labels take
	// precedence over Zone, Rack and Host.
	Info *metasrvpb.NodeInfo

	// Replicas and Leaders are the numbers of replicas and region leaders that the routes place on
	// the node. They include unfinished changes.
	Replicas, Leaders int

	// Measured is true if the node has reported its load. Otherwise the node counts as average.
	Measured bool
	// RCUs and WCUs are rates per second. RCUsPerSecond and WCUsPerSecond are the rates that the
	// node can serve, or 0 if they are unknown. RCUs includes the compute units of queries.
	RCUs, WCUs                   float64
	RCUsPerSecond, WCUsPerSecond uint64
	// ExpectedRCUs and ExpectedWCUs are the highest rates that are forecast for the next day. 0
	// means that there is no forecast. Then RCUs and WCUs count.
	ExpectedRCUs, ExpectedWCUs float64
	// ReservedRCUs and ReservedWCUs are the rates that tables have reserved on the node. They count
	// as used, even if the tables are idle.
	ReservedRCUs, ReservedWCUs uint64
	// Arrived is the number of replicas whose load is not in the other fields yet, because they
	// arrived on the node recently. They count as average replicas. It is below 0 if replicas have
	// left.
	Arrived float64
	// CPU is the used share of all cores, from 0 to 1.
	CPU float64
	// CPUCores is the number of cores, or 0 if it is unknown.
	CPUCores uint32
	// These are sizes in bytes. A capacity of 0 means that it is unknown.
	MemoryUsed, MemoryBytes uint64
	DiskUsed, DiskBytes     uint64
}

// diskUse returns the used share of the disk in thousandths, or 0 if it is unknown.
func (n *NodeLoad) diskUse() int64 { return share(float64(n.DiskUsed), float64(n.DiskBytes)) }

// failurePenalty is a sort key: 1 for a node that recently failed to execute instructions, and
// otherwise 0.
func (n *NodeLoad) failurePenalty() int {
	if n.Unable {
		return 1
	}
	return 0
}
