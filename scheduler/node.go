package scheduler

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NodeLoad describes a registered node's status, capacity and load, as input for replica placement.
type NodeLoad struct {
	ID          metasrv.NodeID
	Incarnation metasrv.Incarnation
	// Role distinguishes datanodes from frontends, which placement ignores.
	Role metasrvpb.NodeRole
	// State is the node's liveness. Place chooses only live nodes.
	State metasrvpb.NodeState
	// Legacy is true if the node supports only the GreptimeDB protocol. See Request.AllowLegacy.
	Legacy bool
	// Grouped is true if the node belongs to a self-replicating datanode group. Placement chooses
	// only whole groups, never their individual nodes.
	Grouped bool
	// Draining is true if the node is draining or drained, and so accepts no new replicas.
	Draining bool
	// LacksDataVersion is true if the node's program doesn't support the data version of its
	// cohort. Such a node accepts no new replicas.
	LacksDataVersion bool
	// Unable is true if the node recently failed to execute instructions. Other nodes are
	// preferred.
	Unable bool
	// Retry lets Add choose the node as a last resort even though Unable is set.
	Retry bool
	// InAvoidedZone is true if the node's zone can't reach another zone. Other nodes are preferred
	// as region leaders, but not as followers.
	InAvoidedZone bool
	// Zone is the failure domain of the node. All nodes without a zone count as one zone.
	Zone string
	// Rack and Host are failure domains within the zone, or "" if they are unknown.
	Rack, Host string
	// Info supplies the node's labels for placement rules. It may be nil. Its labels take
	// precedence over Zone, Rack and Host.
	Info *metasrvpb.NodeInfo

	// Replicas and Leaders count the replicas and region leaders assigned to the node, including
	// changes in progress.
	Replicas, Leaders int

	// Measured is true if the node has reported its load. Otherwise the node counts as average.
	Measured bool
	// RCUs and WCUs are the current read and write load, in capacity units per second. RCUs
	// includes the compute units of queries. RCUsPerSecond and WCUsPerSecond are the node's
	// capacity, or 0 if unknown.
	RCUs, WCUs                   float64
	RCUsPerSecond, WCUsPerSecond uint64
	// ExpectedRCUs and ExpectedWCUs are the forecast peak rates over the next day. If they are 0,
	// placement uses RCUs and WCUs.
	ExpectedRCUs, ExpectedWCUs float64
	// ReservedRCUs and ReservedWCUs are the rates that tables have reserved on the node. They count
	// as used, even if the tables are idle.
	ReservedRCUs, ReservedWCUs uint64
	// Arrived is the net number of replicas added so recently that the load fields don't reflect
	// them. It is negative if more replicas were removed than added. Placement assumes an average
	// load for each of these replicas.
	Arrived float64
	// CPU is the CPU utilisation across all cores, from 0 to 1.
	CPU float64
	// CPUCores is the number of cores, or 0 if it is unknown.
	CPUCores uint32
	// ExactCores replaces CPUCores unless it is 0. It may be a fraction.
	ExactCores float64
	// The used and total memory and disk space, in bytes. A total of 0 means unknown.
	MemoryUsed, MemoryBytes uint64
	DiskUsed, DiskBytes     uint64
}

// diskUsedPermille returns the used share of the disk in thousandths, or 0 if it is unknown.
func (n *NodeLoad) diskUsedPermille() int64 {
	return usedPermille(float64(n.DiskUsed), float64(n.DiskBytes))
}

// failurePenalty is a sort key: 1 for a node that recently failed to execute instructions, and
// otherwise 0.
func (n *NodeLoad) failurePenalty() int {
	if n.Unable {
		return 1
	}
	return 0
}
