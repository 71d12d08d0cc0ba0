package nodecmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestNodesAreListedWithTheirGroups(t *testing.T) {
	nodes := []*metasrvpb.Node{
		{Peer: &metasrvpb.Peer{Id: 1, Addr: "10.0.0.1:4001"}}, {Peer: &metasrvpb.Peer{Id: 2, Addr: "10.0.0.2:4001"}, Info: &metasrvpb.NodeInfo{}},
	}
	show := func() []string {
		var b strings.Builder
		g := output.NewGrid(output.NewPrinter(&b), nodeColumns(nodes)...)
		addNodeRows(g, nodes)
		g.Flush()
		return strings.Split(b.String(), "\n")
	}
	if head := show()[0]; strings.Contains(head, "GROUP") {
		t.Errorf("without groups: %s", head)
	}
	nodes[1].Info.Group = "blue"
	lines := show()
	at := strings.Index(lines[0], "GROUP")
	if at < 0 || !strings.HasPrefix(lines[1][at:], "-") || !strings.HasPrefix(lines[2][at:], "blue ") {
		t.Errorf("with a group: %q", lines)
	}
}

func TestNodesAreShownWithTheirStores(t *testing.T) {
	nodes := []*metasrvpb.Node{
		{}, {Info: &metasrvpb.NodeInfo{SharedStoreId: 7}}, {Info: &metasrvpb.NodeInfo{SharedStoreId: 8, SharedStoreLocation: "s3://b/p"}},
	}
	if columns := nodeColumns(nodes[:1]); slices.Contains(columns, "STORE") {
		t.Errorf("without stores: %q", columns)
	}
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b), nodeColumns(nodes)...)
	addNodeRows(g, nodes)
	g.Flush()
	lines := strings.Split(b.String(), "\n")
	for i, want := range []string{"- ", "7 ", "s3://b/p "} {
		if at := strings.Index(lines[0], "STORE"); at < 0 || !strings.HasPrefix(lines[i+1][at:], want) {
			t.Errorf("node %d lacks the store %q: %q", i, want, lines)
		}
	}
	if rows := nodeRows(nodes[2]); !slices.Contains(rows, [2]string{"Shared store", "8 (s3://b/p)"}) {
		t.Errorf("node get shows %q", rows)
	}
}

func TestNodesAreShownWithTheirBuilds(t *testing.T) {
	nodes := []*metasrvpb.Node{
		{Info: &metasrvpb.NodeInfo{Version: "1.0"}},
		{Info: &metasrvpb.NodeInfo{Version: "2.0", Build: "2.0/abc", DataVersions: &metasrvpb.DataVersionRange{Lowest: 1, Highest: 2}}},
	}
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b), nodeColumns(nodes)...)
	addNodeRows(g, nodes)
	g.Flush()
	if lines := strings.Split(b.String(), "\n"); !strings.HasSuffix(lines[1], " 1.0") || !strings.HasSuffix(lines[2], " 2.0/abc") {
		t.Errorf("node list shows %q", lines)
	}
	if rows := nodeRows(nodes[1]); !slices.Contains(rows, [2]string{"Build", "2.0/abc"}) || !slices.Contains(rows, [2]string{"Data versions", "1 to 2"}) {
		t.Errorf("node get shows %q", rows)
	}
}

func TestReservedThroughputIsShown(t *testing.T) {
	shown := func(n *metasrvpb.Node) string {
		for _, row := range nodeRows(n) {
			if row[0] == "Reserved" {
				return row[1]
			}
		}
		return ""
	}
	n := &metasrvpb.Node{Info: &metasrvpb.NodeInfo{Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000}}}
	if got := shown(n); got != "" {
		t.Errorf("nothing is reserved, but %q is shown", got)
	}
	n.ReservedRcusPerSecond = 900
	if got, want := shown(n), "900 RCU/s of 1000, 0 WCU/s"; got != want {
		t.Errorf("%q is shown, want %q", got, want)
	}
	n.ReservedWcusPerSecond = 50
	if got, want := shown(n), "900 RCU/s of 1000, 50 WCU/s (not kept: the datanode reports no capacity for WCU)"; got != want {
		t.Errorf("%q is shown, want %q", got, want)
	}
}

func TestBuildIsOmittedIfItRepeatsTheVersion(t *testing.T) {
	rows := nodeRows(&metasrvpb.Node{Info: &metasrvpb.NodeInfo{Version: "2.0", Build: "2.0"}})
	if slices.Contains(rows, [2]string{"Build", "2.0"}) {
		t.Errorf("node get shows %q", rows)
	}
}
