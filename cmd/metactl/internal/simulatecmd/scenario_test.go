package simulatecmd

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/simulate"
)

// steadyCluster has a constant load. Each datanode with replicas has one region, in a table with
// the id of the node.
type steadyCluster struct {
	metasrvpb.UnimplementedClusterServer
	metasrvpb.UnimplementedSchedulerServer
	nodes []*metasrvpb.Node
	// paused makes the last report of each node idle.
	paused bool
	// rules are the placement rules. Without any, the cluster has no Scheduler service.
	rules []*metasrvpb.PlacementRule
}

func (c *steadyCluster) GetScheduler(context.Context, *metasrvpb.GetSchedulerRequest) (*metasrvpb.GetSchedulerResponse, error) {
	return &metasrvpb.GetSchedulerResponse{Settings: &metasrvpb.SchedulerSettings{Rules: c.rules}}, nil
}

// steadyNode returns a live datanode with one replica.
func steadyNode(id uint64, reads, writes, cpu float64, capacity *metasrvpb.Capacity) *metasrvpb.Node {
	return &metasrvpb.Node{
		Peer: &metasrvpb.Peer{Id: id}, Info: &metasrvpb.NodeInfo{Capacity: capacity, KeepsLeases: true}, Replicas: 1,
		State: metasrvpb.NodeState_NODE_STATE_LIVE, Stat: &metasrvpb.NodeStat{CpuUsage: cpu}, RcusPerSecond: reads, WcusPerSecond: writes,
	}
}

func (c *steadyCluster) ListNodes(context.Context, *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	resp := &metasrvpb.ListNodesResponse{Nodes: slices.Clone(c.nodes)}
	for i, n := range c.nodes {
		if c.paused {
			resp.Nodes[i] = steadyNode(n.Peer.Id, 0, 0, 0, n.Info.Capacity)
		}
	}
	return resp, nil
}

func (c *steadyCluster) GetLoad(_ context.Context, r *metasrvpb.GetLoadRequest) (*metasrvpb.GetLoadResponse, error) {
	n, resp := c.nodes[r.GetNodeId()-1], &metasrvpb.GetLoadResponse{}
	resp.Minutes = append(resp.Minutes, &metasrvpb.LoadInterval{Mean: &metasrvpb.LoadRate{RcusPerSecond: 1e6}}) // too old to count
	for range 10 {
		resp.Minutes = append(resp.Minutes, &metasrvpb.LoadInterval{Mean: &metasrvpb.LoadRate{RcusPerSecond: n.RcusPerSecond, WcusPerSecond: n.WcusPerSecond}})
	}
	return resp, nil
}

func (c *steadyCluster) ListRegions(context.Context, *metasrvpb.ListRegionsRequest) (*metasrvpb.ListRegionsResponse, error) {
	resp := &metasrvpb.ListRegionsResponse{}
	for _, n := range c.nodes {
		if n.Replicas > 0 {
			resp.Regions = append(resp.Regions, &metasrvpb.RegionInfo{
				RegionId: n.Peer.Id << 32, TableName: &metasrvpb.TableName{SchemaName: "s", TableName: fmt.Sprint("t", n.Peer.Id)},
				Replicas: []*metasrvpb.Replica{{Peer: n.Peer, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER}},
			})
		}
	}
	return resp, nil
}

func (c *steadyCluster) ListLoads(context.Context, *metasrvpb.ListLoadsRequest) (*metasrvpb.ListLoadsResponse, error) {
	resp := &metasrvpb.ListLoadsResponse{}
	for _, n := range c.nodes {
		resp.Regions = append(resp.Regions, &metasrvpb.RegionLoads{
			RegionId: n.Peer.Id << 32, StartMs: 1_800_000_000_000, StepMs: 7_800_000, LengthMs: 600_000,
			RcusPerSecond: []float32{float32(max(n.RcusPerSecond, n.CcusPerSecond))}, WcusPerSecond: []float32{float32(n.WcusPerSecond)},
		})
	}
	return resp, nil
}

// record returns the scenario that metactl records.
func (c *steadyCluster) record(t *testing.T) *simulate.Scenario {
	t.Helper()
	out := metactl.RunAgainst(t, func(server *grpc.Server) {
		metasrvpb.RegisterClusterServer(server, c)
		if c.rules != nil {
			metasrvpb.RegisterSchedulerServer(server, c)
		}
	}, "scenario", "record")
	s, err := simulate.Read(strings.NewReader(out))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A recorded node has the utilisation that the scheduler computes, on each basis of capacities.
func TestRecordedUtilisation(t *testing.T) {
	stated := func(reads uint64) *metasrvpb.Capacity {
		return &metasrvpb.Capacity{RcusPerSecond: reads, WcusPerSecond: reads / 4}
	}
	cores := func(n uint32) *metasrvpb.Capacity { return &metasrvpb.Capacity{CpuCores: n} }
	computing := steadyNode(2, 10, 0, 0.3, cores(2))
	computing.CcusPerSecond = 300
	drained := steadyNode(3, 0, 0, 0, nil)
	drained.Drain, drained.Replicas = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED, 0
	down := steadyNode(3, 0, 0, 0, nil)
	down.State = metasrvpb.NodeState_NODE_STATE_DOWN
	writing, mixed := steadyNode(1, 0, 500, 0, stated(4000)), steadyNode(2, 800, 200, 0, stated(8000))
	unknown := []*metasrvpb.Node{steadyNode(1, 200, 100, 0, nil), steadyNode(2, 0, 100, 0, nil)}
	for _, c := range []struct {
		name    string
		cluster steadyCluster
		want    []float64 // NaN: the node is absent
	}{
		{"reported", steadyCluster{nodes: []*metasrvpb.Node{writing, mixed}}, []float64{0.5, 0.2}},
		{"a drained node", steadyCluster{nodes: []*metasrvpb.Node{writing, mixed, drained}}, []float64{0.5, 0.2, math.NaN()}},
		{"a node is down", steadyCluster{nodes: []*metasrvpb.Node{writing, mixed, down}}, []float64{0.5, 0.2, 0}},
		{"processors", steadyCluster{nodes: []*metasrvpb.Node{steadyNode(1, 100, 100, 0.4, cores(1)), computing}}, []float64{0.4, 0.3}},
		{"neither", steadyCluster{nodes: unknown}, []float64{0.375, 0.125}},
		{"neither, between two bursts", steadyCluster{nodes: unknown, paused: true}, []float64{0.375, 0.125}},
		{"one of two reports", steadyCluster{nodes: []*metasrvpb.Node{writing, steadyNode(2, 500, 0, 0, nil)}}, []float64{0.25, 0.25}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := c.cluster.record(t)
			got := simulate.Play(s, nil).Utilisation[0]
			if !slices.EqualFunc(got, c.want, func(got float32, want float64) bool {
				return math.Abs(float64(got)-want) < 0.001 || math.IsNaN(float64(got)) && math.IsNaN(want)
			}) {
				t.Errorf("the utilisations are %v, want %v", got, c.want)
			}
			if s.History < 3600 || s.Duration < 3600 {
				t.Errorf("a young cluster is played for %d s after a history of %d s", s.Duration, s.History)
			}
		})
	}
}

func TestRecordedPlacement(t *testing.T) {
	eu := map[string]string{"zone": "eu"}
	c := steadyCluster{
		nodes: []*metasrvpb.Node{steadyNode(1, 1, 1, 0, &metasrvpb.Capacity{DiskBytes: 5e9}), steadyNode(2, 1, 1, 0, nil)},
		rules: []*metasrvpb.PlacementRule{
			{Name: "all", Spread: "zone"},
			{Name: "no table", TableName: &metasrvpb.TableName{SchemaName: "empty"}, Require: eu},
			{Name: "schema", TableName: &metasrvpb.TableName{SchemaName: "s"}, Require: eu, Leaders: true},
			{Name: "table", TableName: &metasrvpb.TableName{SchemaName: "s", TableName: "t2"}, Forbid: eu},
		},
	}
	c.nodes[0].Info.Labels = eu
	s := c.record(t)
	want := []simulate.Rule{
		{Name: "all", Spread: "zone"},
		{Name: "schema", Require: eu, Leaders: true, Tables: []int{s.Regions[0].Table, s.Regions[1].Table}},
		{Name: "table", Forbid: eu, Tables: []int{s.Regions[1].Table}},
	}
	if !reflect.DeepEqual(s.Rules, want) {
		t.Errorf("the rules are %+v, want %+v", s.Rules, want)
	}
	if n := s.Nodes; n[0].DiskMB != 5000 || (*n[0].Labels)["zone"] != "eu" || n[1].DiskMB != 0 || n[1].Labels != nil {
		t.Errorf("the nodes are %+v", n)
	}
}
