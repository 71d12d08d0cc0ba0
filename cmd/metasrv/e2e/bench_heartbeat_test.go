package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The metasrv leader is killed while nodes have leases. Under the next leader, no node loses its
// lease or counts as dead, and no full report is requested.
//
// The lease is so long that the speed of the machine doesn't matter. TestTakeoverIsFasterThanALease
// checks the default lease in simulated time.
func TestTakeoverKeepsLeases(t *testing.T) {
	t.Parallel()
	const nodes, replicas = 40, 100
	c := newCluster(t, "--region-lease", "30s", "--suspect-after", "30s", "--down-after", "1m")
	cmd := c.command("bench", "heartbeat", "--nodes", "40", "--regions", "100", "--replicas", "2", "--warmup", "0",
		"--duration", "8s", "--keep", "-o", "json")
	var out bytes.Buffer
	cmd.Stdout = &out
	says, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(says)
	var said []string
	var killed *member
	for lines.Scan() {
		said = append(said, lines.Text())
		if strings.Contains(lines.Text(), "measuring") {
			killed = c.leader()
			c.kill(killed)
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
	// All requests may have succeeded, because the leader may have died while none was running.
	if killed == nil || c.leader() == killed || report.Operations < 4*nodes {
		t.Errorf("nodes didn't go over to another leader: %s", out.String())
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
