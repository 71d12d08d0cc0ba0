package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/proc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The metasrv leader is killed while nodes have leases. Under the next leader, no node loses its
// lease or counts as dead.
//
// The lease is so long that the speed of the machine doesn't matter. TestTakeoverIsFasterThanALease
// checks the default lease in simulated time.
func TestTakeoverKeepsLeases(t *testing.T) {
	t.Parallel()
	const nodes, replicas = 40, 100
	c := newCluster(t, "--region-lease", "30s", "--suspect-after", "30s", "--down-after", "1m")
	cmd := c.command("bench", "heartbeat", "--nodes", "40", "--regions", "100", "--replicas", "2", "--warmup", "0",
		"--duration", "5m", "--keep", "-o", "json")
	proc.KillWithParent(cmd)
	var out bytes.Buffer
	cmd.Stdout = &out
	says, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	lines := bufio.NewScanner(says)
	var said []string
	for lines.Scan() {
		said = append(said, lines.Text())
		if !strings.Contains(lines.Text(), "measuring") {
			continue
		}
		c.kill(c.leader())
		c.awaitReports(nodes)
		c.awaitReports(nodes) // so the responses to the first reports have arrived
		if err := cmd.Process.Signal(os.Interrupt); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v: %s", err, strings.Join(said, "\n"))
	}
	var report loadgen.Report
	if err := json.Unmarshal(out.Bytes(), &report); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{
		"regions_led": nodes * replicas / 2, "leases_lost": 0, "replicas_ungranted": 0, "instructions": 0,
	} {
		if got := stat(t, report, name); got != want {
			t.Errorf("%s is %v, want %v: %s", name, got, want, out.String())
		}
	}
	if stat(t, report, "metasrv_leader_changes") == 0 {
		t.Errorf("the metasrv leader has not changed: %s", out.String())
	}
	listed, err := c.client().Cluster().ListNodes(t.Context(), &metasrvpb.ListNodesRequest{})
	if err != nil || len(listed.GetNodes()) != nodes {
		t.Fatalf("%d nodes, %v", len(listed.GetNodes()), err)
	}
	for _, n := range listed.GetNodes() {
		if n.GetState() == metasrvpb.NodeState_NODE_STATE_DOWN {
			t.Errorf("node %d counts as dead", n.GetPeer().GetId())
		}
	}
}

// awaitReports waits until the metasrv leader knows the replicas of the given number of nodes, and
// each of them has sent a heartbeat since the call.
func (c *cluster) awaitReports(nodes int) {
	c.t.Helper()
	cl := c.client()
	began := time.Now()
	eventually(c.t, "all nodes report to the metasrv leader", func() bool {
		waited := time.Since(began)
		listed, _ := cl.Cluster().ListNodes(c.t.Context(), &metasrvpb.ListNodesRequest{})
		reporting := 0
		for _, n := range listed.GetNodes() {
			age := time.Duration(n.GetLastHeartbeatAgeMs()) * time.Millisecond
			if n.GetReportedReplicas() > 0 && age < waited {
				reporting++
			}
		}
		return reporting == nodes
	})
}

func stat(t *testing.T, r loadgen.Report, name string) float64 {
	t.Helper()
	for _, f := range r.Stats {
		if f.Name == name {
			return f.Value
		}
	}
	t.Fatalf("there is no figure %s", name)
	return 0
}
