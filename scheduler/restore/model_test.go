package restore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

const (
	modelNodes      = 4
	restoreInterval = time.Hour
	modelKeys       = 1000
	modelTable      = metasrv.FirstTableID
	// repartitionKind is the command with which the model applies a step without a procedure.
	repartitionKind = storagepb.CommandKind_COMMAND_KIND_PUT
)

// A table is split, merged, truncated and moved, while instructions get lost. At any step, any
// earlier state is restored, and the datanodes report one by one. Each region leader must have
// exactly the acknowledged rows, and no region may wait once all datanodes have reported.
func TestRestoreAtAnyStepOfRepartitions(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		m := newModel(t)
		for range 600 {
			m.act()
		}
	})
}

// model has the real state machine with one table, and datanodes without time or network.
type model struct {
	t      *rapid.T
	random *rand.Rand
	events []func() string
	state  *memory.Node
	// backups has every state so far. now is the time of the last restore.
	backups []*machine.View
	now     time.Time
	// disks has the replicas by node and region.
	disks map[uint64]map[uint64]*modelReplica
	// silent has the nodes that have not reported since the restore, and asked those that have
	// described their replicas.
	silent, asked map[metasrv.NodeID]bool
	replicas      int
	// acceptsLoss is true if the operator accepts data loss once all nodes have reported.
	acceptsLoss bool
	// running is the latest repartition, and step its latest step.
	running *storagepb.Repartition
	step    storagepb.RepartitionAction
	// rows are acknowledged. truncations has the generations that have taken effect.
	rows        []int64
	truncations map[uint64]bool
	// lastTarget is the highest region id that a repartition has given out.
	lastTarget uint64
	// partial has the targets that began with a learner, with the value of now at their switch.
	partial map[uint64]time.Time
}

func modelSchema() *metasrvpb.TableSchema {
	return &metasrvpb.TableSchema{
		Columns:    []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64}, {Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP}},
		PrimaryKey: []string{"k", "ts"}, TimeIndex: "ts",
	}
}

func newModel(t *rapid.T) *model {
	m := &model{
		t: t, random: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), rapid.Uint64().Draw(t, "stream"))), step: release, partial: map[uint64]time.Time{},
		now: time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC), disks: map[uint64]map[uint64]*modelReplica{}, truncations: map[uint64]bool{},
	}
	m.state, m.replicas = memory.New(m.appliers()...), 1+m.random.IntN(2)
	m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: metasrv.DefaultCatalog}))
	m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema}))
	for node := uint64(1); node <= modelNodes; node++ {
		m.disks[node], m.backups = map[uint64]*modelReplica{}, nil
		m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{
			Peer: &metasrvpb.Peer{Id: node, Addr: fmt.Sprintf("node%d:1", node)},
			Info: &metasrvpb.NodeInfo{RegistrationNonce: 1, KeepsLeases: true, Abilities: metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION, metasrvpb.Ability_ABILITY_TRUNCATE).List()},
		}))
	}
	m.createTable()
	return m
}

func (m *model) createTable() {
	kind := m.random.IntN(3)
	create := &storagepb.CreateTable{Name: clustertest.TableName("t"), Schema: modelSchema(), CreationToken: 1, CreationTimeoutMs: 1000, Commit: true}
	create.PartitionRule = []*metasrvpb.PartitionRule{
		nil,
		{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"k"}, Partitions: 2}}},
		{Rule: &metasrvpb.PartitionRule_Range{Range: &metasrvpb.RangeRule{
			Columns: []string{"k"}, Bounds: []*metasrvpb.RangeBound{bound(partition.Int64(modelKeys / 2)), bound(partition.MaxValue())},
		}}},
	}[kind]
	for range min(kind+1, 2) {
		region := &storagepb.PlannedRegion{}
		for _, i := range m.random.Perm(modelNodes)[:m.replicas] {
			region.Replicas = append(region.Replicas, &storagepb.PlannedReplica{NodeId: uint64(i + 1), Incarnation: m.incarnation(uint64(i + 1))})
		}
		create.Regions = append(create.Regions, region)
	}
	m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, create))
	record := m.record()
	for _, region := range record.Route.Regions {
		for _, r := range region.Replicas {
			m.disks[r.NodeId][region.RegionId] = &modelReplica{id: r.ReplicaId, table: catalog.ToTable(record.Table), config: configOf(region)}
		}
	}
}

func (m *model) appliers() []state.Applier {
	step := func(tx state.Tx, change *storagepb.RepartitionChange) (*storagepb.RepartitionChange, error) {
		targets, err := router.Repartition(tx, m.running, change)
		for _, id := range targets {
			if id <= m.lastTarget {
				m.t.Errorf("region %s comes after %s", metasrv.RegionID(id), metasrv.RegionID(m.lastTarget))
			}
			m.lastTarget = id
		}
		return change, err
	}
	return []state.Applier{catalog.NewApplier(), router.NewApplier(heartbeat.Registration), heartbeat.NewApplier(), state.NewApplier(state.On(repartitionKind, step))}
}

func (m *model) propose(kind storagepb.CommandKind, command proto.Message) error {
	_, err := m.state.Propose(m.t.Context(), state.Proposal{Kind: kind, Payload: command})
	m.backups = append(m.backups, m.state.View().(*machine.View))
	return err
}

// record returns the table, or an empty record if the state lacks it.
func (m *model) record() router.Record {
	table, _ := catalog.GetTable(m.state.View(), modelTable)
	route, _ := router.Route(m.state.View(), modelTable)
	return router.Record{Table: table, Route: route}
}

func (m *model) note(format string, args ...any) {
	m.events = append(m.events, func() string { return fmt.Sprintf(format, args...) })
}

func (m *model) check(err error) {
	if err != nil {
		m.fail("%v", err)
	}
}

func (m *model) fail(format string, args ...any) {
	for node := range metasrv.NodeID(modelNodes) {
		for id, r := range m.disks[uint64(node+1)] {
			m.note("node %d has replica %d of %s up to %v: %v", node+1, r.id, metasrv.RegionID(id), r.log, r.config)
		}
	}
	var text strings.Builder
	for _, event := range m.events {
		text.WriteString(event() + "\n")
	}
	m.t.Log(text.String(), m.record().Route)
	m.t.Fatalf(format, args...)
}

func (m *model) act() {
	record, node := m.record(), metasrv.NodeID(1+m.random.IntN(modelNodes))
	switch regions, dice := record.Route.GetRegions(), m.random.IntN(100); {
	case dice < 1 || dice < 10 && m.step == switchRegions:
		m.restore()
	case dice < 50 && m.silent[node]:
		m.note("node %d reports", node)
		delete(m.silent, node)
		m.reconcile()
	case dice < 50:
		m.beat(uint64(node), 70)
	case len(regions) == 0:
	case dice < 70:
		m.repartition(record)
	case dice < 85:
		m.replicate(regions[m.random.IntN(len(regions))])
	default:
		for _, region := range regions {
			m.write(region, partition.KeysOf(record.Table.PartitionRule, region.PartitionNumber))
		}
	}
}

// leader returns the replica that leads region in its current configuration, or nil.
func (m *model) leader(region *storagepb.RegionRecord) *modelReplica {
	for _, r := range region.Replicas {
		if have := m.disks[r.NodeId][region.RegionId]; r.ReplicaId == region.LeaderReplicaId && have.has(region.ConfVersion) {
			return have
		}
	}
	return nil
}

// write checks the rows of a region that serves clients, and adds rows.
func (m *model) write(region *storagepb.RegionRecord, keys *metasrvpb.RegionKeys) {
	leader := m.leader(region)
	if leader == nil || region.Lineage.GetSealed() {
		return
	}
	if got, want := slices.Sorted(slices.Values(leader.rows)), m.within(keys, m.rows); !slices.Equal(got, want) {
		m.fail("region %s has the rows %d, want %d", metasrv.RegionID(region.RegionId), got, want)
	}
	var inSync []*modelReplica
	for _, r := range region.Replicas {
		if have := m.disks[r.NodeId][region.RegionId]; r.InSync && have.config.LeaderEpoch != region.LeaderEpoch {
			return
		} else if r.InSync {
			inSync = append(inSync, have)
		}
	}
	rows := m.within(keys, []int64{m.random.Int64N(modelKeys), m.random.Int64N(modelKeys)})
	m.rows = append(m.rows, rows...)
	for _, r := range inSync {
		r.rows, r.log = append(r.rows, rows...), [2]uint64{region.LeaderEpoch, r.log[1] + 1}
	}
}

// restore restores the state without the table, a recent state, or any state.
func (m *model) restore() {
	n := len(m.backups)
	i := []int{0, max(0, n-1-m.random.IntN(4)), m.random.IntN(n)}[m.random.IntN(3)]
	m.note("RESTORE of state %d of %d", i+1, n)
	m.now = m.now.Add(restoreInterval)
	view, err := machine.Restore(m.backups[i], machine.RestoreOptions{
		Incarnation: uint64(m.now.Unix()), Member: "m1", WallTimeMs: m.now.UnixMilli(), Adopters: []state.RestoreHook{router.RestoreHook, catalog.RestoreHook},
	})
	m.check(err)
	m.state, m.step = memory.NewFromView(view, m.appliers()...), release
	m.silent, m.asked = map[metasrv.NodeID]bool{}, map[metasrv.NodeID]bool{}
	for node := range metasrv.NodeID(modelNodes) {
		m.silent[node+1] = true
	}
}

func (m *model) scan() *inventoryScan {
	s := &inventoryScan{view: m.state.View(), tracker: m, reportDeadlinePassed: true, nodes: map[metasrv.NodeID]datanode{}, nodesByTable: map[metasrv.TableID][]metasrv.NodeID{}}
	for node := metasrv.NodeID(1); node <= modelNodes; node++ {
		registration, _ := heartbeat.Registration(s.view, node)
		if s.nodes[node] = (datanode{final: !m.silent[node], usesLeases: true, storageGeneration: registration.StorageGeneration}); m.silent[node] {
			s.silentNodes = append(s.silentNodes, node)
		} else {
			s.nodesByTable[modelTable] = append(s.nodesByTable[modelTable], node)
		}
	}
	return s
}

// reconcile runs the rounds of the Loop until nothing changes.
func (m *model) reconcile() {
	for range 10 {
		f, err := m.scan().inspectTable(modelTable)
		if m.check(err); f == nil {
			return
		}
		for _, node := range f.nodesToAsk {
			m.asked[node] = true
		}
		if f.change == nil && len(f.nodesToAsk)+len(m.silent) == 0 && (m.acceptsLoss || m.lacksLearner()) {
			f.change = f.forcedChange // must lose nothing, because all nodes have reported
		}
		switch {
		case f.change != nil:
			m.note("%v", f.change)
			m.check(m.propose(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, &storagepb.RestoreTables{Tables: []*storagepb.RestoreTable{f.change}}))
		case len(f.nodesToAsk) > 0:
		case len(m.silent) > 0:
			return
		default:
			m.fail("all nodes have reported, but the table waits for %s %+v", f.waitsFor, f.blockers)
		}
	}
	m.fail("the table keeps changing")
}

// lacksLearner reports whether a learner is missing for which no leader vouches. It was never
// created, or an earlier restore has dropped it. Only a person knows that it has never led.
func (m *model) lacksLearner() bool {
	s := m.scan()
	backup, err := router.UnreconciledRoute(s.view, modelTable)
	if m.check(err); backup == nil {
		return false
	}
	l := s.newTableLayout(m.record().Route, backup, s.reportsOf(modelTable, func(heartbeat.RegionReport) bool { return true }))
	return slices.ContainsFunc(l.replicas, func(r reportedReplica) bool {
		if at, partial := m.partial[uint64(r.Region)]; partial && r.isFilling() && m.now.Sub(at) > restoreInterval {
			return true
		}
		missing := l.compare(uint64(r.Region)).missing
		return len(missing) > 0 && !slices.ContainsFunc(missing, func(c *metasrvpb.ReplicaConfig) bool { return !c.Learner })
	})
}
