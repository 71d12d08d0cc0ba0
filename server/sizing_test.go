package server

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"testing"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/digest"
	"github.com/metasrv/metasrv/internal/proc"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// BenchmarkSizing replays recorded heartbeats to a metasrv leader without a network and a log. It
// reports the CPU seconds for one heartbeat of every node, and the live heap:
//
//   - takeover: the first heartbeats to a new leader, which have only digests.
//   - round: ordinary heartbeats. 5 % of the replicas have changed, and every 60th list is full.
//   - restart: the first heartbeats of restarted nodes.
func BenchmarkSizing(b *testing.B) {
	for _, size := range []struct{ nodes, regions, tables int }{
		{100, 100_000, 1000},
		{100, 1_000_000, 10_000},
		{1000, 1_000_000, 1000},
		{1000, 1_000_000, 10_000},
		{1000, 1_000_000, 100_000},
		{10_000, 1_000_000, 10_000},
		{10_000, 10_000_000, 100_000},
	} {
		b.Run(fmt.Sprintf("nodes=%d/regions=%d/tables=%d", size.nodes, size.regions, size.tables), func(b *testing.B) {
			c := newRecordedCluster(b, size.nodes, size.tables, size.regions/size.tables)
			for b.Loop() {
				c.measure()
			}
		})
	}
}

// recordedCluster is a state with the encoded heartbeats of its nodes.
type recordedCluster struct {
	*memory.Node
	b     *testing.B
	nodes []recordedNode
	// nonce identifies the current process of each node.
	nonce, sequence uint64
}

type recordedNode struct {
	session       *heartbeat.Session
	full, changed []byte
	replicas      int
	digest        uint64
}

func newRecordedCluster(b *testing.B, nodes, tables, regions int) *recordedCluster {
	c := &recordedCluster{Node: memory.New(Appliers()...), b: b, nodes: make([]recordedNode, nodes), nonce: 1}
	c.SetTerm(1)
	c.execute(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, &storagepb.CreateCatalog{Name: metasrv.DefaultCatalog})
	c.execute(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, &storagepb.CreateSchema{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema})
	planned := make([]*storagepb.PlannedRegion, nodes)
	for i := range nodes {
		peer, info := c.identity(i)
		c.execute(storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, &storagepb.RegisterNode{Peer: peer, Info: info})
		registered, _ := heartbeat.Registration(c.View(), metasrv.NodeID(peer.Id))
		planned[i] = &storagepb.PlannedRegion{Replicas: []*storagepb.PlannedReplica{{NodeId: peer.Id, Incarnation: uint64(registered.Incarnation)}}}
	}
	name := &metasrvpb.TableName{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema}
	for i := range tables {
		name.TableName = fmt.Sprint("table_", i)
		c.execute(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, &storagepb.CreateTable{
			Name: name, CreationToken: 1, CreationTimeoutMs: 60_000, Commit: true, Replicas: 1, Regions: planned[i*regions%nodes:][:regions],
			Schema:        &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "host"}}},
			PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: uint32(regions)}}},
		})
	}
	stat := &metasrvpb.RegionStat{TableName: name, LogEpoch: 1, LogSequence: 1000}
	line := &metasrvpb.HeartbeatRequest{RegionStats: []*metasrvpb.RegionStat{stat}}
	c.check(router.Placements(c.View(), func(p heartbeat.Placement) {
		n := &c.nodes[p.Node-1]
		p.Report.Size, p.Report.Rows = 1<<20, 1000
		p.Report.SetStat(stat)
		n.full, _ = proto.MarshalOptions{}.MarshalAppend(n.full, line)
		n.digest += digest.Of(line.RegionStats)
		if n.replicas++; n.replicas%20 == 0 {
			stat.Wcus = 10
			n.changed, _ = proto.MarshalOptions{}.MarshalAppend(n.changed, line)
		}
	}))
	return c
}

func (c *recordedCluster) check(err error) {
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *recordedCluster) execute(kind storagepb.CommandKind, command proto.Message) {
	_, err := c.Propose(c.b.Context(), state.Proposal{Kind: kind, Payload: command})
	c.check(err)
}

func (c *recordedCluster) identity(i int) (*metasrvpb.Peer, *metasrvpb.NodeInfo) {
	return &metasrvpb.Peer{Id: uint64(i + 1), Addr: fmt.Sprintf("node%d.invalid:4001", i)},
		&metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: c.nonce, KeepsLeases: true, StorageUuid: fmt.Sprint("disk ", i)}
}

func (c *recordedCluster) measure() {
	// No comparison may time out, however slow the machine is.
	tracker, err := heartbeat.NewTracker(heartbeat.Config{Interval: time.Minute, SuspectAfter: time.Hour, DownAfter: 2 * time.Hour, Grace: 2 * time.Hour, Lease: time.Hour}, 1, time.Now())
	c.check(err)
	cfg := heartbeat.SessionConfig{
		Tracker: tracker, Proposer: c, Viewer: c, Barrier: c, Logger: slog.New(slog.DiscardHandler),
		Dispatcher: heartbeat.NewDispatcher(tracker, router.NewIndexedRules(), c, c),
	}
	full := func(n *recordedNode) ([]byte, bool) { return n.full, true }
	c.connect(cfg)
	c.b.ReportMetric(c.replay(1, func(*recordedNode) ([]byte, bool) { return nil, false }), "s/takeover")
	c.replay(1, full)
	changed := c.replay(20, func(n *recordedNode) ([]byte, bool) { return n.changed, false })
	c.b.ReportMetric((59*changed+c.replay(1, full))/60, "s/round")
	c.nonce++
	c.connect(cfg)
	c.b.ReportMetric(c.replay(1, full), "s/restart")

	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	for _, n := range c.nodes {
		m.HeapAlloc -= uint64(cap(n.full) + cap(n.changed))
	}
	c.b.ReportMetric(float64(m.HeapAlloc>>20), "MB")
}

func (c *recordedCluster) connect(cfg heartbeat.SessionConfig) {
	c.sequence = 0
	for i, n := range c.nodes {
		if n.session != nil {
			n.session.Close()
		}
		c.nodes[i].session = heartbeat.NewSession(cfg)
	}
}

// replay sends heartbeats of all nodes, which must get leases. It returns the CPU seconds of a
// round.
func (c *recordedCluster) replay(rounds int, list func(*recordedNode) (encoded []byte, full bool)) float64 {
	codec := respond.NewCodec(nil, nil)
	runtime.GC()
	before, _ := proc.CPUTime(os.Getpid())
	for range rounds {
		c.sequence++
		for i := range c.nodes {
			n, req := &c.nodes[i], &metasrvpb.HeartbeatRequest{}
			encoded, full := list(n)
			c.check(codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, req))
			if req.Sequence, req.Digest, req.FullReport = c.sequence, &n.digest, full; c.sequence == 1 {
				req.Peer, req.Node = c.identity(i)
			}
			resp, err := n.session.HandleBeat(c.b.Context(), req)
			if err != nil || resp.GetLeaseMs() == 0 || len(resp.GetUngranted()) > 0 {
				c.b.Fatalf("node %d got %v, %v", i+1, resp, err)
			}
		}
	}
	after, _ := proc.CPUTime(os.Getpid())
	return (after - before).Seconds() / float64(rounds)
}
