package replicated

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// twins is a cluster in which second has taken the id 1 over from first. The folder of first has
// the only replica of the table "t".
type twins struct {
	*cluster
	first, second *node
	newTerm       func()
}

func simulateTwins(t *testing.T, test func(t *testing.T, c *twins)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &twins{cluster: &cluster{t: t}}
		run := inMemory(c.cluster)
		c.run = func(ctx context.Context, cfg Config) error {
			cfg.Labels = map[string]string{metasrv.AutoIDLabel: "true"}
			return run(ctx, cfg)
		}
		cfg := c.memberConfig()
		c.member = membertest.Start(t, cfg)
		c.newTerm = func() {
			c.must(c.member.Close())
			c.member = membertest.Start(t, cfg)
			time.Sleep(5 * time.Second)
		}
		c.runWithNodes(make([]string, 1), func(t *testing.T, _ *cluster) {
			time.Sleep(2 * time.Second)
			c.createWithRow("t")
			c.first = c.nodes[0]
			c.second = c.newNode()
			c.second.id = c.first.id
			c.first.stop()
			c.startAndSettle(c.second)
			test(t, c)
		})
	})
}

func (c *twins) startAndSettle(n *node) {
	c.start(n)
	time.Sleep(5 * time.Second)
}

func (c *twins) createWithRow(table string) {
	c.must(c.CreateTable(c.t.Context(), frontend.KeyValueTable(table, 1, 1)))
	_, err := c.Write(c.t.Context(), table, "k", nil)
	c.must(err)
}

// wantRow checks that the table has its row, and can be written.
func (c *twins) wantRow(table string) {
	c.t.Helper()
	if got, err := c.Write(c.t.Context(), table, "k", nil); string(got) != "2" {
		c.t.Errorf("the second write to %s returns %q (%v), want 2", table, got, err)
	}
}

func (c *twins) wantRegistered(n *node) {
	c.t.Helper()
	resp, err := c.Metasrv().Cluster().GetNode(c.t.Context(), &metasrvpb.GetNodeRequest{NodeId: uint64(n.id)})
	c.must(err)
	if got := resp.GetNode().GetPeer().GetAddr(); got != n.ip+":1" {
		c.t.Fatalf("node %d is at %s, want %s", n.id, got, n.ip)
	}
}

// wantFinding checks that the status has a finding of the kind with all the texts. Without texts,
// it checks that there is none.
func (c *cluster) wantFinding(kind string, texts ...string) {
	c.t.Helper()
	status, err := c.Metasrv().Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
	c.must(err)
	var got string
	if i := slices.IndexFunc(status.GetDetails(), func(p *metasrvpb.Problem) bool { return p.GetKind() == kind }); i >= 0 {
		got = status.GetDetails()[i].GetText()
	}
	if len(texts) == 0 && got != "" || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		c.t.Errorf("the finding %s is %q, want %q", kind, got, texts)
	}
}

func (c *cluster) migrate(table string, from metasrv.NodeID) {
	c.t.Helper()
	move := &metasrvpb.MigrateRegion{RegionId: uint64(c.firstRegion(table)), FromNodeId: uint64(from)}
	resp, err := c.Metasrv().Cluster().StartProcedure(c.t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: move},
	})
	c.await(resp.GetProcedure(), err)
}

func TestFirstProcessGetsItsIDBack(t *testing.T) {
	simulateTwins(t, func(_ *testing.T, c *twins) {
		c.newTerm()
		c.wantFinding("node_taken_over", "folder at 10.0.0.1:1 still exists, stop the process at 10.0.0.2:1 for good", "metactl region recover")
		c.startAndSettle(c.first)
		c.net.Refuse(c.second.ip, memberHost) // the first process finds the new leader sooner
		c.newTerm()
		c.net.Accept(c.second.ip, memberHost)
		time.Sleep(15 * time.Second)
		c.wantRegistered(c.second)
		c.wantFinding("node_taken_over", "10.0.0.1:1 waits for the id", "Stop the process at 10.0.0.2:1 for good. Then")

		c.second.stop()
		time.Sleep(3 * time.Second)
		c.wantRegistered(c.first)
		c.wantRow("t")
		c.wantFinding("node_taken_over")
	})
}

func TestIDStaysWithTheLastCompleteReplica(t *testing.T) {
	simulateTwins(t, func(_ *testing.T, c *twins) {
		c.createWithRow("u")
		c.second.stop()
		c.startAndSettle(c.first)
		c.newTerm()
		time.Sleep(15 * time.Second)
		c.wantRegistered(c.second)
		c.wantFinding("node_taken_over", "10.0.0.1:1 waits for the id", "Start the process at 10.0.0.2:1 again")

		c.startAndSettle(c.newNode())
		c.startAndSettle(c.second)
		c.wantFinding("node_taken_over", "metactl region migrate "+c.firstRegion("u").String()+" --from 1")
		c.migrate("u", 1)
		c.second.stop()
		time.Sleep(3 * time.Second)
		c.wantRegistered(c.first)
		c.wantRow("t")
		c.wantRow("u")
	})
}

func TestSecondProcessWaitsDuringARestartOfTheFirst(t *testing.T) {
	simulateTwins(t, func(_ *testing.T, c *twins) {
		c.second.stop()
		c.startAndSettle(c.first)
		c.startAndSettle(c.newNode())
		c.migrate("t", 1)
		c.startAndSettle(c.second)
		c.first.stop()
		time.Sleep(5 * time.Second)
		c.wantRegistered(c.first)
		time.Sleep(10 * time.Second)
		c.wantRegistered(c.second)
	})
}

// A node that was started without its volume is one process, and gets its replicas back at once.
func TestFolderMayChangeAtTheSameAddress(t *testing.T) {
	simulateTwins(t, func(_ *testing.T, c *twins) {
		c.createWithRow("u")
		c.second.stop()
		c.second.dir = c.first.dir
		c.startAndSettle(c.second)
		c.wantRow("t")
	})
}
