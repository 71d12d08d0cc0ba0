// Package describe formats members, nodes, tables and regions as the short texts that several
// commands of metactl print.
package describe

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// MemberRole returns "leader", "follower" or "non-voter".
func MemberRole(m *metasrvpb.Member) string {
	switch {
	case m.GetLeader():
		return "leader"
	case m.GetVoter():
		return "follower"
	}
	return "non-voter"
}

// TableName returns the full name of a table, as catalog.schema.table.
func TableName(n *metasrvpb.TableName) string {
	return metasrv.TableName{
		Catalog: n.GetCatalogName(), Schema: n.GetSchemaName(), Table: n.GetTableName(),
	}.String()
}

// NodeName returns the name of n as messages show it, or "".
func NodeName(n *metasrvpb.Node) string { return mention.NodeName(n.GetInfo().GetLabels()) }

// NodeRole returns the role of n, such as "datanode".
func NodeRole(n *metasrvpb.Node) string {
	role := n.GetInfo().GetRole()
	if role == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED {
		role = metasrvpb.NodeRole_NODE_ROLE_DATANODE
	}
	s := output.EnumName(role, "NODE_ROLE_")
	if n.GetLegacy() {
		s += " (GreptimeDB protocol)"
	}
	return s
}

func nodeState(s metasrvpb.NodeState) string { return output.EnumName(s, "NODE_STATE_") }

// NodeStatus formats the liveness and drain status of n, such as "live, drained".
func NodeStatus(n *metasrvpb.Node) string {
	s := nodeState(n.GetState())
	if n.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
		s += ", " + output.EnumName(n.GetDrain(), "NODE_DRAIN_")
	}
	return s
}

// LastHeartbeat returns the age of the last heartbeat of n, or an empty cell if none has arrived.
func LastHeartbeat(n *metasrvpb.Node) string {
	// An age of 0 without statistics means that no heartbeat has arrived yet.
	if n.GetLastHeartbeatAgeMs() == 0 && n.GetStat() == nil {
		return output.EmptyCell
	}
	return output.Ago(output.Millis(n.GetLastHeartbeatAgeMs()))
}

// CPU returns the CPU usage in percent, or an empty cell if s is nil.
func CPU(s *metasrvpb.NodeStat) string {
	if s == nil {
		return output.EmptyCell
	}
	return fmt.Sprintf("%.0f%%", s.CpuUsage*100)
}

// RegionHelp is the help text for the LEADER EPOCH and CONF VERSION columns.
const RegionHelp = `LEADER EPOCH rises with each election of a region leader. Replicas refuse writes of a leader with a lower epoch.
CONF VERSION rises with each change of the region's replicas, or of its in-sync set.`

// LeaderAndFollowers returns the leader replica of r (nil if there is none), and a formatted list
// of the other replicas.
func LeaderAndFollowers(r *metasrvpb.RegionInfo) (leader *metasrvpb.Replica, others string) {
	var texts []string
	for _, rep := range r.Replicas {
		if rep.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			leader = rep
			continue
		}
		text := Replica(rep)
		switch {
		case rep.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER:
			text += " learner"
		case rep.GetEligible():
			text += " not in sync but eligible"
		case !rep.InSync:
			text += " not in sync"
		}
		texts = append(texts, text)
	}
	return leader, strings.Join(texts, ", ")
}

// Replica returns the node of a replica, or "none" if r is nil.
func Replica(r *metasrvpb.Replica) string {
	if r == nil {
		return "none"
	}
	if r.Lost {
		return Node(r.Peer) + " lost"
	}
	return Node(r.Peer)
}

// Regions names some regions, such as "regions 1024/2, 1024/3".
func Regions(ids []uint64) string {
	const most = 4
	var names []string
	for _, id := range ids[:min(len(ids), most)] {
		names = append(names, metasrv.RegionID(id).String())
	}
	switch {
	case len(ids) == 1:
		return "region " + names[0]
	case len(ids) > most:
		names[most-1] += " and more"
	}
	return "regions " + strings.Join(names, ", ")
}

// UnknownNodes returns ", N not heard yet" if N nodes have sent no heartbeat yet, and ""
// otherwise.
func UnknownNodes(stats *metasrvpb.StatsResponse) string {
	if stats.GetUnknownNodes() == 0 {
		return ""
	}
	return fmt.Sprintf(", %d not heard yet", stats.GetUnknownNodes())
}

// Node returns the id and the address of a node.
func Node(p *metasrvpb.Peer) string { return output.Number(p.GetId()) + " (" + p.GetAddr() + ")" }

// UnitsHelp explains capacity units, in the help of commands that print them.
const UnitsHelp = `RCU/S, WCU/S and CCU/S are read, write and compute capacity units per second. One RCU is a read of up to 4 KB, one WCU is a
write of up to 1 KB, and one CCU is 1 ms of CPU time of a query.`
