package topcmd

import (
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// manyNodes returns a load of nodes and regions. The last ones have the highest load.
func manyNodes(nodes, regions int) *topSnapshot {
	l := &topSnapshot{
		stats: &metasrvpb.StatsResponse{LiveNodes: uint64(nodes)}, nodes: &metasrvpb.ListNodesResponse{}, regions: &metasrvpb.ListRegionsResponse{},
	}
	for i := range uint64(nodes) {
		l.nodes.Nodes = append(l.nodes.Nodes, &metasrvpb.Node{
			Peer: &metasrvpb.Peer{Id: i + 1, Addr: "10.0.0.1:4001"}, RcusPerSecond: float64(i * 1000), WcusPerSecond: 10,
			Stat: &metasrvpb.NodeStat{Rcus: i * 2000, Wcus: 20}, // in 2 s
		})
	}
	for i := range uint64(regions) {
		l.regions.Regions = append(l.regions.Regions, &metasrvpb.RegionInfo{
			RegionId: 1024<<32 | i, TableName: &metasrvpb.TableName{TableName: "cpu"},
			Replicas: []*metasrvpb.Replica{{
				Peer: &metasrvpb.Peer{Id: 1}, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, Stat: &metasrvpb.RegionStat{Wcus: 2 * i},
			}},
		})
	}
	return l
}

func TestTopRanksRegionsByTheirRecentLoad(t *testing.T) {
	l := manyNodes(1, 3)
	l.hot = map[uint64]*metasrvpb.RankedLoad{1024 << 32: {WcusPerSecond: 77}} // idle in the last heartbeat
	if first := l.regionTableLines(l.rankRegions("load"))[1]; !strings.HasPrefix(first, "1024/0") || !strings.Contains(first, " 77 ") {
		t.Errorf("the hottest region is\n%s", first)
	}
}

func TestTopFrame(t *testing.T) {
	l := manyNodes(30, 40)
	lines := l.renderFrame(topOptions{sort: "load", rows: 10}, 0)
	text := strings.Join(lines, "\n")
	if len(lines) != 2+11+1+11 {
		t.Errorf("%d lines:\n%s", len(lines), text)
	}
	if !strings.HasPrefix(lines[3], "30 ") || !strings.Contains(lines[3], "29.0k") || !strings.Contains(text, "… and 20 more nodes") {
		t.Errorf("nodes are\n%s", text)
	}
	// The counters cover the time of the node's report, which is 2 s.
	if hottest := lines[15]; !strings.Contains(hottest, "1024-39") && !strings.Contains(hottest, "39 ") || !strings.Contains(hottest, " 39 ") {
		t.Errorf("the hottest region is\n%s", hottest)
	}
	l.refreshError = "nobody responds"
	for height := 1; height < 40; height++ {
		lines := l.renderFrame(topOptions{sort: "writes", rows: 10}, height)
		if shown := strings.Split(redrawSequence(lines, 60, height), "\r\n"); len(shown) > height {
			t.Fatalf("%d lines on a screen of %d", len(shown), height)
		}
		if height >= 12 && (len(lines) > height || !strings.Contains(strings.Join(lines, "\n"), "REGION")) {
			t.Fatalf("a screen of %d shows\n%s", height, strings.Join(lines, "\n"))
		}
	}
}
