package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/internal/mention"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// node adds what the templates need to a node of the API, which may be nil.
type node struct{ *metasrvpb.Node }

func nodesOf(list *metasrvpb.ListNodesResponse) []node {
	return mapSlice(list.GetNodes(), func(n *metasrvpb.Node) node { return node{n} })
}

func (n node) ID() uint64   { return n.GetPeer().GetId() }
func (n node) Name() string { return mention.NodeName(n.GetInfo().GetLabels()) }
func (n node) Zone() string { return clip(64, n.GetInfo().GetLabels()["zone"]) }
func (n node) IsLive() bool { return n.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE }
func (n node) IsFrontend() bool {
	return n.GetInfo().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
}

// NamedID returns a text such as "7 (db-2)".
func (n node) NamedID() string { return mention.NodeID(n.ID(), n.Name()) }

// Build returns the build of the node's program, or else its version.
func (n node) Build() string { return cmp.Or(n.GetInfo().GetBuild(), n.GetInfo().GetVersion()) }

// Uptime returns the time since the process of a live node has registered.
func (n node) Uptime(now time.Time) string {
	if !n.IsLive() || n.GetRegisteredAtMs() == 0 {
		return "–"
	}
	return formatDuration(uint64(max(0, now.UnixMilli()-n.GetRegisteredAtMs())))
}

// ReportsUsage reports whether the node is live, and measures its CPU or its memory.
func (n node) ReportsUsage() bool {
	return n.IsLive() && (n.GetStat().GetCpuUsage() > 0 || n.GetStat().GetMemoryUsedBytes() > 0)
}

// ToZones returns the node's round trips to other datanodes, by their zone.
func (n node) ToZones() []roundtrip.Zone { return head(roundtrip.ByZone(n.GetPeerRoundTrips()), 5) }

// matches reports whether the node's id is query, or its address, state or labels contain query.
func (n node) matches(query string) bool {
	if query == "" || query == strconv.FormatUint(n.ID(), 10) {
		return true
	}
	text := strings.Join([]string{
		n.GetPeer().GetAddr(), word(n.GetState()), word(n.GetDrain()), word(n.GetInfo().GetRole()), n.GetInfo().GetGroup(), formatLabels(n.GetInfo().GetLabels()),
	}, " ")
	return strings.Contains(strings.ToLower(text), strings.ToLower(query))
}

// sortNodes puts the highest value of the key first. Without a key, nodes with a problem are first.
func sortNodes(nodes []node, key string) {
	value := func(n node) float64 {
		switch {
		case key == "load" && n.IsLive():
			return n.GetRcusPerSecond() + n.GetWcusPerSecond()
		case key == "replicas":
			return float64(n.GetReplicas())
		case key == "leaders":
			return float64(n.GetRegionLeaders())
		case key == "cpu" && n.IsLive():
			return n.GetStat().GetCpuUsage()
		case key == "memory" && n.IsLive():
			return float64(n.GetStat().GetMemoryUsedBytes())
		case key == "disk":
			return float64(n.GetStat().GetDiskUsedBytes())
		case key == "" && (!n.IsLive() || n.GetProblem() != ""):
			return 1
		}
		return 0
	}
	slices.SortFunc(nodes, func(a, b node) int { return cmp.Or(cmp.Compare(value(b), value(a)), cmp.Compare(a.ID(), b.ID())) })
}

type nodesPage struct {
	*page
	Nodes []node
	Note  string
	Pager pager
}

func showNodes(p *page) error {
	list := read(p, p.cluster.ListNodes, &metasrvpb.ListNodesRequest{})
	nodes := slices.DeleteFunc(nodesOf(list.Data), func(n node) bool { return !n.matches(p.Param("filter")) })
	sortNodes(nodes, p.Param("sort"))
	nodes, links := paginate(p, "from", nodes, pageSize)
	return p.render("nodes", "Nodes", nodesPage{p, nodes, list.Note, links})
}

type nodePage struct {
	*page
	Node     node
	Note     string
	Charts   loadCharts
	Top      ranking
	Timeline *timeline
}

func showNode(p *page) error {
	id, err := parseID(p.r.PathValue("id"))
	if err != nil {
		return err
	}
	found := fetch(p, p.cluster.GetNode, &metasrvpb.GetNodeRequest{NodeId: id})
	n := nodePage{
		page: p, Timeline: fetchTimeline(p, timelineFilter{node: id}, 16),
		Charts: fetchCharts(p, &metasrvpb.GetLoadRequest{Subject: &metasrvpb.GetLoadRequest_NodeId{NodeId: id}}),
		Top:    fetchRanking(p, &metasrvpb.GetTopLoadRequest{Filter: &metasrvpb.GetTopLoadRequest_NodeId{NodeId: id}}),
	}
	p.reads.Wait()
	if err := found.notFound(); err != nil {
		return err
	}
	n.Node, n.Note = node{found.Data.GetNode()}, found.Note
	n.Charts.Node = n.Node
	return p.render("node", "Node "+mention.NodeID(id, cmp.Or(n.Node.Name(), p.names.of(id))), n)
}
