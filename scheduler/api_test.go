package scheduler_test

import (
	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
)

// Programs outside this repository use the names in this file. If the file doesn't compile, these
// programs don't either. A name that moves must leave an alias behind, in deprecated.go.

var (
	_ = []string{scheduler.PolicyDefault, scheduler.PolicyLoadBased, scheduler.PolicyRoundRobin}

	_ func() []string                        = scheduler.PolicyNames
	_ func(string) (scheduler.Policy, error) = scheduler.PolicyByName
	_ func([]scheduler.NodeLoad) *elector    = scheduler.NewElector
	_ interface {
		Add(nodes []scheduler.NodeLoad, a scheduler.AddReplicaRequest) (scheduler.Assignment, error)
		Name() string
		Place(nodes []scheduler.NodeLoad, req scheduler.Request) ([][]scheduler.Assignment, error)
	} = scheduler.Policy{}
	_ interface {
		Choose(previousLeader metasrv.NodeID, candidates []metasrv.NodeID) int
	} = (*elector)(nil)

	_ = scheduler.AddReplicaRequest{Have: []metasrv.NodeID{1}, Leaves: 2, Table: map[metasrv.NodeID]int{1: 1}, Rotation: 1}
	_ = scheduler.Assignment{Node: 1, Incarnation: 1}
	_ = scheduler.Request{Regions: 1, Replicas: 1, Rotation: 1, AllowLegacy: true}
	_ = scheduler.NodeLoad{
		ID: 1, Incarnation: 1, Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, State: metasrvpb.NodeState_NODE_STATE_LIVE,
		Legacy: false, Grouped: false, Draining: false, Zone: "z", Rack: "r", Host: "h", Replicas: 1, Leaders: 1,
		Measured: true, RCUs: 1, WCUs: 1, RCUsPerSecond: 1, WCUsPerSecond: 1, CPU: 1, CPUCores: 1,
		MemoryUsed: 1, MemoryBytes: 1, DiskUsed: 1, DiskBytes: 1,
	}
)

type elector = scheduler.Elector
