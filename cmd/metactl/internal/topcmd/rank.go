package topcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// topSortKeys lists the --sort keys of "metactl top"; the first is the default. For node-only keys
// such as "cpu", regions are sorted by load.
var topSortKeys = []string{"load", "reads", "writes", "size", "cpu", "memory", "disk", "leaders", "replicas", "id"}

// rankNodes returns nodes in descending order of the given sort key.
func rankNodes(nodes []*metasrvpb.Node, key string) []*metasrvpb.Node {
	value := func(n *metasrvpb.Node) float64 {
		switch key {
		case "reads":
			return n.GetRcusPerSecond()
		case "writes":
			return n.GetWcusPerSecond()
		case "cpu":
			return n.GetStat().GetCpuUsage()
		case "memory":
			return float64(n.GetStat().GetMemoryUsedBytes())
		case "disk", "size":
			return float64(n.GetStat().GetDiskUsedBytes())
		case "leaders":
			return float64(n.GetRegionLeaders())
		case "replicas":
			return float64(n.GetReplicas())
		case "id":
			return 0
		}
		return n.GetRcusPerSecond() + n.GetWcusPerSecond()
	}
	return sortDescending(nodes, value, func(n *metasrvpb.Node) uint64 { return n.GetPeer().GetId() })
}

// rankRegions returns regions in descending order of the given sort key.
func (l *topSnapshot) rankRegions(key string) []*metasrvpb.RegionInfo {
	periods := l.heartbeatPeriodsByNode()
	value := func(r *metasrvpb.RegionInfo) float64 {
		reads, writes := l.regionRates(r, periods)
		if len(l.hot) == maxHotRegions && l.hot[r.GetRegionId()] == nil {
			reads, writes = 0, 0 // one busy heartbeat doesn't beat the hottest regions
		}
		switch key {
		case "reads":
			return reads
		case "writes":
			return writes
		case "size", "disk":
			leader, _ := describe.LeaderAndFollowers(r)
			return float64(leader.GetStat().GetApproximateSize())
		case "id":
			return 0
		}
		return reads + writes
	}
	return sortDescending(l.regions.GetRegions(), value, (*metasrvpb.RegionInfo).GetRegionId)
}

func sortDescending[T any](list []T, value func(T) float64, id func(T) uint64) []T {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b T) int { return cmp.Or(-cmp.Compare(value(a), value(b)), cmp.Compare(id(a), id(b))) })
	return list
}

// heartbeatPeriodsByNode maps each node id to the length, in seconds, of the period that its last
// heartbeat reported on. Dividing a region's counters by this period yields rates.
func (l *topSnapshot) heartbeatPeriodsByNode() map[uint64]float64 {
	periods := map[uint64]float64{}
	for _, n := range l.nodes.GetNodes() {
		if rate := n.GetRcusPerSecond() + n.GetWcusPerSecond(); rate > 0 {
			periods[n.GetPeer().GetId()] = float64(n.GetStat().GetRcus()+n.GetStat().GetWcus()) / rate
		}
	}
	return periods
}

// regionRates returns the read and write capacity units per second of a region.
func (l *topSnapshot) regionRates(r *metasrvpb.RegionInfo, periods map[uint64]float64) (reads, writes float64) {
	if recent := l.hot[r.GetRegionId()]; recent != nil {
		return recent.GetRcusPerSecond(), recent.GetWcusPerSecond()
	}
	leader, _ := describe.LeaderAndFollowers(r)
	period := periods[leader.GetPeer().GetId()]
	if leader.GetStat() == nil || period == 0 {
		return 0, 0
	}
	return float64(leader.Stat.Rcus) / period, float64(leader.Stat.Wcus) / period
}

// renderFrame renders the snapshot as lines of text that fit the given screen height. A height of 0
// means no limit.
func (l *topSnapshot) renderFrame(o topOptions, height int) []string {
	lines := []string{l.summary()}
	if l.stale && l.stats.GetUnknownNodes() > 0 {
		lines = append(lines, "With --stale, loads and sizes may be missing: only the metasrv leader knows them")
	}
	if l.refreshError != "" {
		lines = append(lines, "NOT UP TO DATE: "+l.refreshError)
	}
	nodes := rankNodes(l.nodes.GetNodes(), o.sort)
	regions := l.rankRegions(o.sort)
	nodeRows, regionRows := min(len(nodes), o.rows), min(len(regions), o.rows)
	if height > 0 {
		// Reserve 4 lines for separators and table headers. On a small screen, shrink the region
		// table first, down to half of the free rows.
		freeRows := max(2, height-len(lines)-4)
		nodeRows = min(nodeRows, max(freeRows-regionRows, freeRows-freeRows/2))
		regionRows = min(regionRows, freeRows-nodeRows)
	}
	lines = append(lines, "")
	lines = append(lines, nodeTableLines(nodes[:nodeRows])...)
	lines = append(lines, omittedRowsLine(len(nodes)-nodeRows, "node"))
	lines = append(lines, l.regionTableLines(regions[:regionRows])...)
	return lines
}

// omittedRowsLine returns a line such as "… and 3 more nodes", or "" if n is 0.
func omittedRowsLine(n int, noun string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("… and %s", plural.Count(n, "more "+noun))
}

func (l *topSnapshot) summary() string {
	s := l.stats
	at := l.nodes.GetHeader().GetMember()
	return fmt.Sprintf("from %s · nodes: %d live, %d suspect, %d down%s · %s, %s · %s RCU/s, %s WCU/s",
		at, s.GetLiveNodes(), s.GetSuspectNodes(), s.GetDownNodes(), describe.UnknownNodes(s), plural.Count(s.GetTables(), "table"),
		plural.Count(s.GetRegions(), "region"),
		output.Rate(s.GetRcusPerSecond()), output.Rate(s.GetWcusPerSecond()))
}

func nodeTableLines(nodes []*metasrvpb.Node) []string {
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b), "NODE", "ADDRESS", "STATE", "RCU/S", "WCU/S", "CCU/S", "CPU", "MEMORY", "DISK", "LEADERS", "REPLICAS", "BEAT")
	for _, n := range nodes {
		g.Row(output.Number(n.GetPeer().GetId()), n.GetPeer().GetAddr(), describe.NodeStatus(n), output.Rate(n.GetRcusPerSecond()),
			output.Rate(n.GetWcusPerSecond()),
			output.Rate(n.GetCcusPerSecond()), describe.CPU(n.GetStat()), output.SizeOrNone(n.GetStat().GetMemoryUsedBytes()),
			output.SizeOrNone(n.GetStat().GetDiskUsedBytes()),
			output.Number(n.GetRegionLeaders()), output.Number(n.GetReplicas()), describe.LastHeartbeat(n))
	}
	g.Flush()
	return splitLines(b.String())
}

func (l *topSnapshot) regionTableLines(regions []*metasrvpb.RegionInfo) []string {
	var b strings.Builder
	title := "REGION"
	if l.node != 0 {
		title = fmt.Sprintf("REGION OF NODE %d", l.node)
	}
	g := output.NewGrid(output.NewPrinter(&b), title, "TABLE", "LEADER", "RCU/S", "WCU/S", "ROWS", "SIZE")
	periods := l.heartbeatPeriodsByNode()
	for _, r := range regions {
		leader, _ := describe.LeaderAndFollowers(r)
		reads, writes := l.regionRates(r, periods)
		g.Row(metasrv.RegionID(r.GetRegionId()).String(), describe.TableName(r.GetTableName()), describe.Replica(leader), output.Rate(reads),
			output.Rate(writes),
			output.Number(leader.GetStat().GetApproximateRows()), output.Size(leader.GetStat().GetApproximateSize()))
	}
	g.Flush()
	return splitLines(b.String())
}

func splitLines(s string) []string { return strings.Split(strings.TrimSuffix(s, "\n"), "\n") }
