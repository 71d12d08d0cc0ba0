package restore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/router"
)

// electionBlockers collects the reasons why a restored table's regions can't elect leaders yet.
type electionBlockers struct {
	// silentNodes lists the nodes that have not reported. nodesMissingReplicas lists the nodes
	// whose reports omit an expected replica. removedNodes lists the nodes that were removed from
	// the cluster.
	silentNodes, nodesMissingReplicas, removedNodes []metasrv.NodeID
	// mayBeOnAnyNode is true if the missing replicas could be on any node that has not reported.
	mayBeOnAnyNode bool
	// tableUnreported is true if no datanode reports the table.
	tableUnreported bool
	// unreportedRegions is the number of regions without any reported replica.
	unreportedRegions int
	// replicaNodeUnknown is true if the node of a missing replica is unknown.
	replicaNodeUnknown bool
	// group is the name of the table's datanode group, if the table is waiting for that group's
	// reports.
	group string
	// interrupted is true if a region is sealed, so that its targets may have replaced it.
	interrupted bool
	// placeholders is true if the regions for some keys are unknown.
	placeholders bool
	// rolledBackNodes lists the nodes of regions whose replicas are all older than the backup.
	rolledBackNodes []metasrv.NodeID
}

func (d *electionBlockers) add(s *inventoryScan, c replicaComparison) {
	switch {
	case c.configIsLatest:
	case c.group != "":
		d.group = c.group
	default:
		d.mayBeOnAnyNode = true
		d.replicaNodeUnknown = d.replicaNodeUnknown || len(s.silentNodes) == 0 || len(c.reported) == 0
	}
	if len(c.reported) == 0 {
		d.unreportedRegions++
	}
	d.interrupted = d.interrupted || len(c.sealedTargets()) > 0
	d.placeholders = d.placeholders || router.IsPlaceholder(metasrv.RegionID(c.backup.GetRegionId()))
	if c.isRolledBack() {
		for _, r := range c.reported {
			d.rolledBackNodes = append(d.rolledBackNodes, r.node)
		}
	}
	for _, m := range c.missing {
		d.addMissingReplica(s, metasrv.NodeID(m.GetPeer().GetId()))
	}
}

// addDoubt adds the nodes of doubt, which may be nil.
func (d *electionBlockers) addDoubt(s *inventoryScan, doubt *switchDoubt) {
	if doubt == nil {
		return
	}
	d.interrupted = true
	for _, id := range doubt.nodes {
		d.addMissingReplica(s, id)
	}
}

func (d *electionBlockers) addMissingReplica(s *inventoryScan, node metasrv.NodeID) {
	switch {
	case node == 0:
		d.replicaNodeUnknown = true
	case heartbeat.Removed(s.view, node):
		d.removedNodes = append(d.removedNodes, node)
	case s.nodes[node].final:
		d.nodesMissingReplicas, d.mayBeOnAnyNode = append(d.nodesMissingReplicas, node), true // the region may have moved
	default:
		d.silentNodes = append(d.silentNodes, node)
	}
}

// describe formats the blockers as a message for operators. Its cost grows with the number of
// silent nodes, so call it only for tables that are displayed.
func (d *electionBlockers) describe(s *inventoryScan) string {
	var parts []string
	silent := d.silentNodes
	if d.mayBeOnAnyNode {
		silent = slices.Concat(silent, s.silentNodes)
	}
	if len(silent) > 0 {
		parts = append(parts, "a report of "+formatNodes(silent))
	}
	if len(d.nodesMissingReplicas) > 0 {
		parts = append(parts, "replicas that are missing on "+formatNodes(d.nodesMissingReplicas)+": a disk is full or not mounted, or they have moved to a datanode that doesn't run")
	}
	if len(d.removedNodes) > 0 {
		parts = append(parts, "replicas that may have moved from the removed "+formatNodes(d.removedNodes)+" to a datanode that doesn't run")
	}
	if len(d.rolledBackNodes) > 0 {
		parts = append(parts, "the newest disks of "+formatNodes(d.rolledBackNodes)+
			": the replicas there lack rows from before the backup. Put these disks back, and restore again")
	}
	if d.replicaNodeUnknown {
		parts = append(parts, "replicas that may be on a datanode that has not registered since the restore. If all datanodes run, there are none")
	}
	if d.group != "" {
		parts = append(parts, "all nodes of group "+d.group)
	}
	if len(parts) == 0 {
		return "its new leaders"
	}
	text := strings.Join(parts, "; and ")
	if d.tableUnreported {
		text += ". No datanode reports the table, so it may have been dropped"
	}
	if d.interrupted {
		text += ". A split, merge or truncation was interrupted, and its new regions may have taken writes"
	}
	if d.placeholders {
		text += ". The table was split, merged or truncated, and some of its regions are still unknown"
	}
	if d.unreportedRegions > 0 {
		text += ". No datanode has reported rows of " + plural.Count(d.unreportedRegions, "region")
	}
	if d.unreportedRegions > 0 && len(silent) == 0 {
		text += ": only if they are lost for good, drop the table"
	}
	return text
}

// maxListedNodes is the maximum number of node ids in a message.
const maxListedNodes = 10

// formatNodes returns a text such as "node 3" or "nodes 1, 3".
func formatNodes(nodes []metasrv.NodeID) string {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	if len(nodes) == 1 {
		return "node " + nodes[0].String()
	}
	var names []string
	for _, id := range nodes[:min(len(nodes), maxListedNodes)] {
		names = append(names, id.String())
	}
	if len(nodes) > maxListedNodes {
		return fmt.Sprintf("nodes %s and %d more", strings.Join(names, ", "), len(nodes)-maxListedNodes)
	}
	return "nodes " + strings.Join(names, ", ")
}
