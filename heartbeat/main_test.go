package heartbeat

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var start = time.Unix(1_700_000_000, 0)

// confirmer replaces the router in tests. It keeps the confirmations that were applied.
type confirmer struct{ applied []*storagepb.ConfirmDropped }

func (c *confirmer) Kinds() []storagepb.CommandKind {
	return []storagepb.CommandKind{storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED}
}

func (c *confirmer) Apply(tx state.Tx, _ storagepb.CommandKind, payload []byte) (proto.Message, error) {
	cmd := &storagepb.ConfirmDropped{}
	if err := state.Decode(payload, cmd); err != nil {
		return nil, metasrv.ErrInternal.With("%v", err)
	}
	c.applied = append(c.applied, cmd)
	tx.Put("table/confirmed", payload)
	return &storagepb.TableResult{}, nil
}

// regions replaces the router's commands in tests. A change sets a region without any checks. The
// region's only replica is on node 1. Requests for in-sync sets are kept in asked.
type regions struct{ asked []*storagepb.RegionChange }

func (*regions) Kinds() []storagepb.CommandKind {
	return []storagepb.CommandKind{storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS}
}

func (r *regions) Apply(tx state.Tx, _ storagepb.CommandKind, payload []byte) (proto.Message, error) {
	cmd := &storagepb.ChangeRegions{}
	if err := state.Decode(payload, cmd); err != nil {
		return nil, metasrv.ErrInternal.With("%v", err)
	}
	result := &storagepb.ChangeRegionsResult{}
	for _, change := range cmd.Changes {
		if set := change.GetSetInSync(); set != nil {
			r.asked = append(r.asked, change)
			region := &storagepb.RegionRecord{LeaderEpoch: change.LeaderEpoch, ConfVersion: change.ConfVersion + 1}
			for _, id := range set.ReplicaIds {
				region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{ReplicaId: id, InSync: true})
			}
			region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{ReplicaId: 99})
			result.Results = append(result.Results, &storagepb.RegionChangeResult{Region: region})
			continue
		}
		tx.Put(regionKey(change.RegionId), state.Encode(&storagepb.RegionRecord{
			RegionId: change.RegionId, LeaderEpoch: change.LeaderEpoch, ConfVersion: change.ConfVersion,
			LeaderReplicaId: change.GetElect().GetReplicaId(), Demoting: change.GetBeginDemotion() != nil,
		}))
	}
	return result, nil
}

func regionKey(id uint64) string { return fmt.Sprintf("region/%016x", id) }

// fakeRules replaces the router's rules in tests. If agree is nil, every report agrees with the
// state.
type fakeRules struct {
	agree func(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error)
	// exact is true if the digest of a node's replicas can be compared with the state.
	exact bool
	// generation is the storage generation of the replicas.
	generation uint64

	compared []metasrv.TableID
	views    []state.View
}

func (f *fakeRules) Placements(v state.View, visit func(Placement)) error {
	for key, value := range v.Ascend("region/", "region0") {
		region := &storagepb.RegionRecord{}
		if err := state.Decode(value, region); err != nil {
			return err
		}
		visit(Placement{Table: tableIn(key), Node: 1, Exact: f.exact && !region.Demoting, StorageGeneration: f.generation, Report: RegionReport{
			Region: metasrv.RegionID(region.RegionId), Replica: metasrv.ReplicaID(region.LeaderReplicaId), LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
			Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
		}})
	}
	return nil
}

func (f *fakeRules) PlacementsOf(v state.View, table metasrv.TableID, visit func(Placement)) error {
	return f.Placements(v, func(p Placement) {
		if p.Table == table {
			visit(p)
		}
	})
}

func (f *fakeRules) Concerns(_ func() state.View, changes []state.Change, visit func(metasrv.TableID, []metasrv.NodeID)) error {
	for _, c := range changes {
		if strings.HasPrefix(c.Key, "region/") {
			visit(tableIn(c.Key), []metasrv.NodeID{1})
		}
	}
	return nil
}

func (f *fakeRules) Agree(v state.View, reporter Reporter, table metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	f.compared, f.views = append(f.compared, table), append(f.views, v)
	if f.agree == nil {
		return leadingAll(report), nil
	}
	return f.agree(v, reporter, table, report)
}

func tableIn(key string) metasrv.TableID {
	var id uint64
	if _, err := fmt.Sscanf(key, "region/%016x", &id); err != nil {
		panic(err)
	}
	return metasrv.RegionID(id).Table()
}

func leadingAll(report []RegionReport) ComparisonResult {
	a := ComparisonResult{Standings: make([]LeaseEligibility, len(report))}
	for i, r := range report {
		if r.Leads() {
			a.Standings[i] = Leading
		}
	}
	return a
}

// agreeByState compares the reported leaders with the records of their regions, and tells the
// others to stop.
func agreeByState(v state.View, reporter Reporter, _ metasrv.TableID, report []RegionReport) (ComparisonResult, error) {
	a := ComparisonResult{Standings: make([]LeaseEligibility, len(report))}
	for i, r := range report {
		if !r.Leads() {
			continue
		}
		region := &storagepb.RegionRecord{}
		if value, ok := v.Get(regionKey(uint64(r.Region))); ok {
			if err := state.Decode(value, region); err != nil {
				return ComparisonResult{}, err
			}
		}
		switch {
		case region.LeaderReplicaId != uint64(r.Replica) || region.LeaderEpoch != r.LeaderEpoch || region.Demoting:
			a.Standings[i] = Refused
			a.Instructions = append(a.Instructions, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DemoteRegion{
				DemoteRegion: &metasrvpb.DemoteRegion{ReplicaId: uint64(r.Replica), Config: &metasrvpb.RegionConfig{
					RegionId: uint64(r.Region), LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
				}},
			}})
		case region.ConfVersion != r.ConfVersion:
			a.Standings[i] = Outdated
		default:
			a.Standings[i] = Leading
		}
	}
	return a, nil
}

// cluster is a metasrv leader with its tracker. Tests can replace its barrier and its rules.
type cluster struct {
	*memory.Node
	confirmer  *confirmer
	regions    *regions
	tracker    *Tracker
	dispatcher *Dispatcher
	rules      *fakeRules
	barriers   int
	barrier    func(context.Context) (state.View, error)
	view       func() state.View
	logger     *slog.Logger

	// propose can refuse a proposal with an error, if it is set.
	propose func(state.Proposal) error

	mu       sync.Mutex
	proposed []state.Proposal
}

func newCluster(t testing.TB) *cluster {
	t.Helper()
	c := &cluster{confirmer: &confirmer{}, regions: &regions{}, rules: &fakeRules{}, logger: slog.New(slog.DiscardHandler)}
	c.Node = memory.New(NewApplier(), c.confirmer, c.regions)
	c.lead(t, 1)
	return c
}

// lead begins another term.
func (c *cluster) lead(t testing.TB, term uint64) {
	t.Helper()
	c.leadWith(t, DefaultConfig(), term)
}

func (c *cluster) leadWith(t testing.TB, cfg Config, term uint64) {
	t.Helper()
	tracker, err := NewTracker(cfg, term, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.tracker, c.dispatcher = tracker, NewDispatcher(tracker, c.rules, c, c)
	c.SetTerm(term)
}

func (c *cluster) Propose(ctx context.Context, p state.Proposal) (state.Result, error) {
	c.mu.Lock()
	c.proposed = append(c.proposed, p)
	c.mu.Unlock()
	if c.propose != nil {
		if err := c.propose(p); err != nil {
			return state.Result{}, err
		}
	}
	return c.Node.Propose(ctx, p)
}

func (c *cluster) Barrier(ctx context.Context) (state.View, error) {
	c.barriers++
	if c.barrier != nil {
		return c.barrier(ctx)
	}
	return c.Node.Barrier(ctx)
}

func (c *cluster) View() state.View {
	if c.view != nil {
		return c.view()
	}
	return c.Node.View()
}

// set applies changes of regions.
func (c *cluster) set(t testing.TB, changes ...*storagepb.RegionChange) {
	t.Helper()
	if _, err := c.Node.Propose(context.Background(), state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, Payload: &storagepb.ChangeRegions{Changes: changes},
	}); err != nil {
		t.Fatal(err)
	}
}

func elect(region metasrv.RegionID, replica, epoch, conf uint64) *storagepb.RegionChange {
	return &storagepb.RegionChange{
		RegionId: uint64(region), LeaderEpoch: epoch, ConfVersion: conf,
		Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: replica}},
	}
}

func (c *cluster) session(t testing.TB) *Session {
	t.Helper()
	s := NewSession(SessionConfig{
		Tracker: c.tracker, Proposer: c, Viewer: c, Barrier: c, Dispatcher: c.dispatcher, Logger: c.logger,
	})
	t.Cleanup(s.Close)
	return s
}

func info(nonce uint64) *metasrvpb.NodeInfo {
	return &metasrvpb.NodeInfo{
		Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: nonce, Labels: map[string]string{"zone": "a"},
	}
}

func peer(id uint64) *metasrvpb.Peer {
	return &metasrvpb.Peer{Id: id, Addr: fmt.Sprintf("127.0.0.1:%d", 4000+id%60_000)}
}

func firstBeat(id, nonce uint64) *metasrvpb.HeartbeatRequest {
	return &metasrvpb.HeartbeatRequest{Peer: peer(id), Node: info(nonce), Sequence: 1, FullReport: true}
}

func mustBeat(t testing.TB, s *Session, req *metasrvpb.HeartbeatRequest) *metasrvpb.HeartbeatResponse {
	t.Helper()
	resp, err := s.HandleBeat(context.Background(), req)
	if err != nil {
		t.Fatalf("beat %v: %v", req, err)
	}
	return resp
}

// regionAt returns the region at a position of a table with eight regions. The numbers have gaps
// and are out of order, as after splits and merges.
func regionAt(table metasrv.TableID, position int) metasrv.RegionID {
	numbers := [...]uint32{7, 2, 40, 0, 1 << 20, 11, 9, 300}
	return metasrv.NewRegionID(table, numbers[position])
}

// sortedStats is like regionStats, but sorted by region.
func sortedStats(n int) []*metasrvpb.RegionStat {
	stats := regionStats(n)
	slices.SortFunc(stats, func(a, b *metasrvpb.RegionStat) int { return cmp.Compare(a.RegionId, b.RegionId) })
	return stats
}

// regionStats returns the reports of n region leaders, in the order of their positions.
func regionStats(n int) []*metasrvpb.RegionStat {
	stats := make([]*metasrvpb.RegionStat, n)
	for i := range stats {
		stats[i] = &metasrvpb.RegionStat{
			RegionId: uint64(regionAt(metasrv.TableID(1024+i/8), i%8)), ReplicaId: uint64(i + 1),
			Rcus: 10, Wcus: 20, ApproximateSize: 1 << 20, LeaderEpoch: 1, ConfVersion: 1,
			Role:      metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
			TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"},
		}
	}
	return stats
}

func registerCommand(t testing.TB, n *memory.Node, cmd *storagepb.RegisterNode) (*storagepb.NodeRecord, error) {
	t.Helper()
	out, err := n.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, Payload: cmd})
	if err != nil {
		return nil, err
	}
	result := &storagepb.RegisterNodeResult{}
	if err := state.Decode(out.Payload, result); err != nil {
		t.Fatal(err)
	}
	return result.Node, nil
}
