// Package clustertest provides an in-memory cluster for testing the metasrv leader's loops. Its
// state machine runs the real commands. Its datanodes send heartbeats only when a test triggers
// them.
package clustertest

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/stops"
	"github.com/metasrv/metasrv/internal/timers"
	"github.com/metasrv/metasrv/lock"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Cluster is a state machine with helpers for tests.
type Cluster struct {
	*memory.Node
	// Quarantined makes View report the quarantine that follows a restore.
	Quarantined atomic.Bool
	// SequentialNumbers makes new tables number their regions 0 to n-1. By default the numbers are
	// shuffled; see the RegionID function.
	SequentialNumbers bool
	// Schema, if set, is the schema of new tables. It needs a column named host.
	Schema *metasrvpb.TableSchema
	// OnPropose, if set, is called before each command. If it returns an error, the command is
	// refused. It must be set before the loops start.
	OnPropose func(state.Proposal) error
	t         testing.TB
	// placementCache caches the replica placements for the most recently read state.
	placementCache atomic.Pointer[placementIndex]
}

// Propose calls the OnPropose hook, if any, and then applies the command p.
func (c *Cluster) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	if c.OnPropose != nil {
		if err := c.OnPropose(p); err != nil {
			return state.Result{}, err
		}
	}
	return c.Node.Propose(ctx, p)
}

// Glance passes the current state to the callback use.
func (c *Cluster) Glance(use func(state.View)) { use(c.View()) }

// View returns the current state.
func (c *Cluster) View() state.View {
	if c.Quarantined.Load() {
		return memory.Quarantined(c.Node.View())
	}
	return c.Node.View()
}

// New returns a cluster without nodes and tables.
func New(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Node: memory.New(
		catalog.NewApplier(), router.NewApplier(new(heartbeat.Registrations).Of), heartbeat.NewApplier(), config.NewApplier(), lock.NewApplier(),
		procedure.NewApplier(procedure.Effects{
			ChangeRegions: router.Changer(heartbeat.Registration), SetReplicas: router.SetReplicas, Repartition: router.Repartition,
			SetDrain: heartbeat.SetDrain, RemoveNode: heartbeat.Remove, NodeRemoved: router.ConfirmDropsOnNode,
			BeginDecision: decision.MarkRunning, EndDecision: decision.RecordOutcome,
		}),
		decision.NewApplier(), timers.NewApplier(), stops.NewApplier(), state.NewApplier(state.On(putRouteKind, putRoute)),
	)}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: metasrv.DefaultCatalog})
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{
		CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema,
	})
	return c
}

// MustPropose executes a command, and fails the test if the command is refused.
func (c *Cluster) MustPropose(kind storagepb.CommandKind, command proto.Message) state.Result {
	c.t.Helper()
	result, err := c.Propose(c.t.Context(), state.Proposal{Kind: kind, Payload: command})
	if err != nil {
		c.t.Fatalf("%s: %v", kind, err)
	}
	return result
}

// Register registers a datanode that supports leases, without opening a heartbeat stream.
func (c *Cluster) Register(id metasrv.NodeID) {
	c.t.Helper()
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
		Peer: nodePeer(id), Info: nodeInfo(id),
	})
}

// TableName qualifies table with the default catalog and schema.
func TableName(table string) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema, TableName: table}
}

// CreateTable creates a PUBLIC table with the given number of regions. Each node gets a replica of
// each region. The first node leads all regions.
func (c *Cluster) CreateTable(name string, regions int, nodes ...metasrv.NodeID) metasrv.TableID {
	c.t.Helper()
	return c.createTable(name, slices.Repeat([][]metasrv.NodeID{nodes}, regions))
}

// CreateSpreadTable creates a PUBLIC table with one single-replica region on each of the given
// nodes.
func (c *Cluster) CreateSpreadTable(name string, nodes ...metasrv.NodeID) metasrv.TableID {
	c.t.Helper()
	return c.createTable(name, slices.Collect(slices.Chunk(nodes, 1)))
}

// createTable creates a PUBLIC table. placed[i] lists the nodes of region i, leader first.
func (c *Cluster) createTable(name string, placed [][]metasrv.NodeID) metasrv.TableID {
	c.t.Helper()
	regions := len(placed)
	command := &storagepb.CreateTable{
		Name: TableName(name), CreationToken: 1, CreationTimeoutMs: 60_000, Commit: true, Replicas: uint32(len(placed[0])),
		Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "host"}}},
	}
	if c.Schema != nil {
		command.Schema = c.Schema
	}
	if regions > 1 {
		command.PartitionRule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: uint32(regions)},
		}}
	}
	for _, nodes := range placed {
		region := &storagepb.PlannedRegion{}
		for _, id := range nodes {
			current, _ := heartbeat.Registration(c.View(), id)
			region.Replicas = append(region.Replicas, &storagepb.PlannedReplica{NodeId: uint64(id), Incarnation: uint64(current.Incarnation)})
		}
		command.Regions = append(command.Regions, region)
	}
	var result storagepb.TableResult
	if err := c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, command).Decode(&result); err != nil {
		c.t.Fatal(err)
	}
	if !c.SequentialNumbers {
		c.renumberRegions(result.Route)
	}
	return metasrv.TableID(result.Table.Id)
}
