package console

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// namedNodes returns a live datanode with the id 1, which the other responses of fakeAPI mention.
func namedNodes() []*metasrvpb.Node {
	return []*metasrvpb.Node{{
		Peer:  &metasrvpb.Peer{Id: 1},
		Info:  &metasrvpb.NodeInfo{Labels: map[string]string{"name": "db-0"}, Version: "2.0", Build: "2.0/0a1b"},
		Stat:  &metasrvpb.NodeStat{CpuUsage: 0.42, MemoryUsedBytes: 3 << 29},
		State: metasrvpb.NodeState_NODE_STATE_LIVE, RegisteredAtMs: time.Now().Add(-5 * time.Hour).UnixMilli(),
	}}
}

func TestPagesShowTheNamesOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&fakeAPI{nodes: namedNodes()})
		for target, want := range map[string]string{
			"/":                     ">node 1 (db-0)", // in the heat map
			"/events?node=1":        "Timeline of node 1 (db-0)",
			"/decisions":            "node 1 (db-0)</a>",
			"/decisions/1":          `"nodes/1">node&nbsp;1 (db-0)</a>`,
			"/load":                 "Node 1 (db-0)</a>",
			"/nodes":                "node&nbsp;1 (db-0)</a>",
			"/regions?node=1":       "Regions on node 1 (db-0)",
			"/search?q=db-0":        "node 1 (db-0)",
			"/actions/undrain?id=1": "Undrain node 1 (db-0)?",
		} {
			wantPage(t, console, target, want)
		}
	})
}

func TestProblemsLinkToNodesByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		health := &metasrvpb.GetHealthResponse{Details: []*metasrvpb.Problem{{
			Text: "node 1 is slow: metactl top --node 1", SinceMs: 1000, Subjects: []*metasrvpb.ProblemSubject{{Kind: "node", Id: "1"}},
		}}}
		wantPage(t, New(&fakeAPI{empty: true, health: health, nodes: namedNodes()}), "/",
			"Node 1</a> (db-0) is slow: <code>metactl top --node 1</code>", `"nodes/1">node&nbsp;1 (db-0)</a>`)
	})
}

func TestNodesAreListedWithUptimeUsageAndBuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantPage(t, New(&fakeAPI{empty: true, nodes: namedNodes()}), "/nodes", ">5 h", ">42\u00a0%", ">1.5 GiB", "build 2.0/0a1b")
	})
}

func TestNodeThatIsDownHasNoUptimeOrUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := namedNodes()
		nodes[0].State = metasrvpb.NodeState_NODE_STATE_DOWN
		body := wantPage(t, New(&fakeAPI{empty: true, nodes: nodes}), "/nodes", "build 2.0/0a1b")
		if strings.Contains(body, ">5 h") || strings.Contains(body, "1.5 GiB") {
			t.Errorf("the page has outdated figures: %s", body)
		}
	})
}

func TestPageKeepsTheNamesDuringASlowRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		console := New(&fakeAPI{nodes: namedNodes(), before: func(ctx context.Context, method string, _ bool) error {
			if method == "ListNodes" && hangs.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		}})
		wantPage(t, console, "/decisions")
		hangs.Store(true)
		time.Sleep(time.Minute)
		began := time.Now()
		wantPage(t, console, "/decisions", "(db-0)")
		if took := time.Since(began); took > refreshWait {
			t.Errorf("the page takes %s", took)
		}
		time.Sleep(callTimeout)
	})
}
