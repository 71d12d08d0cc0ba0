package nodecmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/mention"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// nodeRows returns the label-value rows of "metactl node get".
func nodeRows(n *metasrvpb.Node) [][2]string {
	info, stat, capacity := n.GetInfo(), n.GetStat(), n.GetInfo().GetCapacity()
	rows := [][2]string{
		{"Node", mention.NodeID(n.GetPeer().GetId(), describe.NodeName(n))},
		{"Address", n.GetPeer().GetAddr()},
		{"Role", describe.NodeRole(n)},
		{"State", describe.NodeStatus(n)},
		{"Last heartbeat", describe.LastHeartbeat(n)},
		{"Incarnation", output.Number(n.GetIncarnation())},
		{"Registered", output.Date(n.GetRegisteredAtMs())},
		{"Version", info.GetVersion()},
		{"Labels", output.KeyValues(info.GetLabels())},
		{"Attributes", output.KeyValues(info.GetAttrs())},
		{"Storage", storageText(n)},
		{"Leases", leaseText(n)},
		{"Group", groupText(n)},
		{"Replicas", replicasText(n)},
		{"Reads", formatRateWithCapacity(n.GetRcusPerSecond(), "RCU", capacity.GetRcusPerSecond())},
		{"Writes", formatRateWithCapacity(n.GetWcusPerSecond(), "WCU", capacity.GetWcusPerSecond())},
		{"Queries", queryLoadText(n)},
		{"CPU", formatWithCapacity(describe.CPU(stat), capacity.Cores(), "%g cores")},
		{"Memory used", formatBytesWithCapacity(stat.GetMemoryUsedBytes(), capacity.GetMemoryBytes())},
		{"Disk used", formatBytesWithCapacity(stat.GetDiskUsedBytes(), capacity.GetDiskBytes())},
	}
	if hasRoundTrips(n) {
		rows = append(rows, [2]string{"Round trips", roundTripsText(n)})
	}
	if build := info.GetBuild(); build != "" && build != info.GetVersion() {
		rows = append(rows, [2]string{"Build", build})
	}
	if versions := info.GetDataVersions(); versions != nil {
		rows = append(rows, [2]string{"Data versions", fmt.Sprintf("%d to %d", versions.GetLowest(), versions.GetHighest())})
	}
	if folders := stat.GetRollbacks(); folders > 0 {
		rows = append(rows, [2]string{"Rollback folders", fmt.Sprintf("%d in %s", folders, stat.GetRollbackPath())})
	}
	if r, w := n.GetReservedRcusPerSecond(), n.GetReservedWcusPerSecond(); r+w > 0 {
		rows = append(rows, [2]string{"Reserved", reservedThroughputText(r, capacity.GetRcusPerSecond(), "RCU") + ", " +
			reservedThroughputText(w, capacity.GetWcusPerSecond(), "WCU")})
	}
	if store := info.GetSharedStoreId(); store != 0 {
		text := fmt.Sprint(store)
		if location := info.GetSharedStoreLocation(); location != "" {
			text += " (" + location + ")"
		}
		rows = append(rows, [2]string{"Shared store", text})
	}
	if has := metasrvpb.AbilitiesOf(info.GetAbilities()...); has != 0 {
		rows = append(rows, [2]string{"Abilities", has.String()})
	}
	if missing := metasrvpb.AbilitiesOf(n.GetMissingAbilities()...); missing != 0 {
		rows = append(rows, [2]string{"Lacks", missing.Phrase() + ", which its replicas require"})
	}
	if hasReservedStop(n) {
		rows = append(rows, [2]string{"Reserved stop", describe.Reservation(n.GetStopReservation())})
	}
	if n.GetProblem() != "" {
		rows = append(rows, [2]string{"Problem", n.GetProblem()})
	}
	return rows
}

// reservedThroughputText formats reserved throughput relative to capacity. If capacity is 0
// (unknown), it adds a warning that the reservation isn't guaranteed.
func reservedThroughputText(reserved, capacity uint64, unit string) string {
	text := formatWithCapacity(output.Number(reserved)+" "+unit+"/s", capacity, "%d")
	if reserved > 0 && capacity == 0 {
		text += " (not kept: the datanode reports no capacity for " + unit + ")"
	}
	return text
}

func storageText(n *metasrvpb.Node) string {
	s := n.GetInfo().GetStorageUuid()
	if earlier := n.GetEarlierStorageUuids(); len(earlier) > 0 {
		s = strings.TrimSpace(fmt.Sprintf("%s (before: %s)", s, strings.Join(earlier, ", ")))
	}
	return s
}

// leaseText describes when the leases of node n expire. Its regions can't fail over before then.
func leaseText(n *metasrvpb.Node) string {
	switch {
	case n.GetLegacy():
		return "none: it uses the GreptimeDB protocol, so no other node takes over its regions"
	case !n.GetKeepsLeases() && n.GetInfo().GetRole() != metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return "none: it keeps no leases, so no other node takes over its regions"
	case !n.GetKeepsLeases():
		return output.EmptyCell
	case n.GetLeaseLeftMs() > 0:
		return "end in " + output.Duration(output.Millis(n.GetLeaseLeftMs())) + " at the latest"
	}
	return "ended"
}

// groupText formats the replication group of node n. If n reports that it is the group's writer,
// the text also lists its followers.
func groupText(n *metasrvpb.Node) string {
	name := n.GetInfo().GetGroup()
	if !n.GetIsLeader() {
		return name
	}
	said := "says that it writes"
	if name == "" {
		said += ", by its own choice"
	} else {
		said = name + ", " + said
	}
	var followers []string
	for _, f := range n.GetReplicaStats() {
		text := describe.Node(f.GetPeer())
		switch {
		case f.GetIsLearner():
			text += " learner"
		case !f.GetInSync():
			text += " not in sync"
		}
		followers = append(followers, text)
	}
	if len(followers) > 0 {
		said += "; followed by " + strings.Join(followers, ", ")
	}
	return said
}

func replicasText(n *metasrvpb.Node) string {
	s := fmt.Sprintf("%d, %d of them region leaders; it reports %d", n.GetReplicas(), n.GetRegionLeaders(), n.GetReportedReplicas())
	if lost := n.GetLostReplicas(); lost > 0 {
		s += fmt.Sprintf("; %d are lost, because they are on another disk of this node", lost)
	}
	return s
}

// queryLoadText returns the CPU time of queries, and how many are in progress.
func queryLoadText(n *metasrvpb.Node) string {
	capacity := n.GetInfo().GetCapacity()
	text := formatRateWithCapacity(n.GetCcusPerSecond(), "CCU", cmp.Or(capacity.GetCcusPerSecond(), 1000*uint64(capacity.GetCpuCores())))
	return fmt.Sprintf("%s; %d in progress", text, n.GetStat().GetQueries())
}

func formatRateWithCapacity(value float64, unit string, capacity uint64) string {
	return formatWithCapacity(output.Rate(value)+" "+unit+"/s", capacity, "%d")
}

func formatBytesWithCapacity(used, capacity uint64) string {
	if used == 0 || capacity == 0 {
		return output.SizeOrNone(used)
	}
	return output.Size(used) + " of " + output.Size(capacity)
}

// formatWithCapacity adds the capacity to a value if the capacity is known.
func formatWithCapacity[N uint64 | float64](value string, capacity N, format string) string {
	if capacity == 0 || value == output.EmptyCell {
		return value
	}
	return value + " of " + fmt.Sprintf(format, capacity)
}
