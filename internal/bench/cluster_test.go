package bench

import (
	"context"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

// startCluster starts a cluster of one member.
func startCluster(tb testing.TB) (*server.Server, Cluster) {
	tb.Helper()
	cfg := membertest.SocketConfig(tb)
	s := membertest.Start(tb, cfg)
	return s, Cluster{
		Client: client.Config{Endpoints: []string{s.GRPCAddr()}, Logger: discardLogger},
		Members: func(context.Context) []Member {
			return []Member{{ID: cfg.NodeID, Endpoint: s.GRPCAddr(), Leader: true, Ready: true}}
		},
		Print:    func(string) {},
		Progress: func(string) func(loadgen.Progress) { return func(loadgen.Progress) {} },
	}
}

func newHeartbeatRunner(t *testing.T, firstID uint64) *Runner {
	t.Helper()
	h := &HeartbeatBenchmark{Nodes: 3, FirstNodeID: firstID, ReplicasPerNode: 5, Replicas: 1, RegionsPerTable: 100, Interval: 50 * time.Millisecond}
	p, err := NewRunner("heartbeat", h, Options{Clients: 1, Duration: time.Second, Timeout: time.Minute, Confirmed: true})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// No replica is written, and the 15 requested regions are rounded up to a whole table.
func TestReportOfIdleNodes(t *testing.T) {
	t.Parallel()
	_, cluster := startCluster(t)
	report, err := newHeartbeatRunner(t, 0).Run(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	if err := report.WriteJSON(io.Discard); err != nil {
		t.Error(err)
	}
	if want := report.PerSecond * 100 / 3; math.Abs(report.ItemsPerSecond-want) > want/100 {
		t.Errorf("%g regions a second, want %g", report.ItemsPerSecond, want)
	}
}

func TestFailedCleanupNamesTheTables(t *testing.T) {
	t.Parallel()
	s, cluster := startCluster(t)
	members, stopped := cluster.Members, atomic.Bool{}
	cluster.Members = func(ctx context.Context) []Member {
		if stopped.Load() {
			return nil
		}
		return members(ctx)
	}
	cluster.Print = func(line string) {
		if strings.Contains(line, "Cleaning up") {
			_ = s.Close()
			stopped.Store(true)
		}
	}
	report, err := newHeartbeatRunner(t, 0).Run(t.Context(), cluster)
	if err == nil || !strings.Contains(err.Error(), "no member responds") || report == nil || !strings.Contains(strings.Join(report.LeftBehind, ";"), "tables ") {
		t.Errorf("report %+v, error %v", report, err)
	}
}

func TestRunAfterRemovalOfASimulatedNode(t *testing.T) {
	t.Parallel()
	_, cluster := startCluster(t)
	c, err := client.New(cluster.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	nodes, err := startNodes(t.Context(), c, MinNodeID, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer nodes.stopHeartbeats()
	for _, request := range []*metasrvpb.StartProcedureRequest{
		{Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: MinNodeID}}},
		{Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: &metasrvpb.RemoveNode{NodeId: MinNodeID}}},
	} {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) { // the removal needs the end of the drain
			if _, err := c.Cluster().StartProcedure(t.Context(), request); err == nil {
				break
			} else if time.Now().After(deadline) {
				t.Fatal(err)
			}
		}
	}
	_ = nodes.work.Wait() // the node stops when it is removed

	_, err = newHeartbeatRunner(t, 0).Run(t.Context(), cluster)
	if err == nil || !strings.Contains(err.Error(), "--first-node-id 901000001") {
		t.Errorf("with the removed id: %v", err)
	}
	if _, err := newHeartbeatRunner(t, 901000001).Run(t.Context(), cluster); err != nil {
		t.Errorf("with new ids: %v", err)
	}
}
