package autoadmin

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/explain"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// splitWorld has two datanodes that can split, and load windows of 20 seconds.
type splitWorld struct {
	*world
	// wcus and bytes belong to region 0 of each table. Regions that splits make have half of them.
	wcus, bytes uint64
	// requestedKey returns the key of the nth request, and storedKey the nth sampled row's key.
	requestedKey, storedKey func(n int) int
	// scans counts the samples of rows.
	scans int
	// copying keeps new replicas out of the in-sync set, so that no move finishes.
	copying bool
}

func scattered(n int) int { return n * 37 % 100 }

func simulateSplits(t *testing.T, regions int, test func(w *splitWorld)) {
	termtest.SkipUnderRace(t)
	synctest.Test(t, func(t *testing.T) {
		w := &splitWorld{world: &world{Cluster: clustertest.New(t), t: t, loadHistory: history.NewStore(), window: 20 * time.Second}, wcus: 900, bytes: 1e6, requestedKey: scattered}
		w.storedKey = func(n int) int { return 10 * n }
		w.SequentialNumbers = true
		w.Schema = &metasrvpb.TableSchema{PrimaryKey: []string{"host"}, Columns: []*metasrvpb.Column{{Name: "host", Type: metasrvpb.DataType_DATA_TYPE_INT64}}}
		w.begin(regions)
		defer func() { w.end() }()
		for _, n := range w.nodes {
			n.EnableSplits(w.sample)
			n.OnReport = func(req *metasrvpb.HeartbeatRequest) {
				req.NodeStat = &metasrvpb.NodeStat{}
				for _, s := range req.RegionStats {
					switch number := int(metasrv.RegionID(s.RegionId).Number()); {
					case s.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER:
					case number == 0:
						s.Wcus, s.ApproximateSize = w.wcus, w.bytes
					case number%regions == 0:
						s.Wcus, s.ApproximateSize = w.wcus/2, w.bytes/2
					}
					req.NodeStat.Wcus += s.Wcus
				}
				if !w.copying {
					w.AddInSyncChanges(req)
				}
			}
		}
		w.set(splitPolicy, metasrvpb.PolicyMode_POLICY_MODE_AUTO)
		test(w)
	})
}

func (w *splitWorld) sample(request *metasrvpb.SampleKeys) *metasrvpb.KeySample {
	sample := &metasrvpb.KeySample{Requests: 100}
	list, key := &sample.Requested, w.requestedKey
	if request.DurationMs == 0 {
		list = &sample.Stored
		key = w.storedKey
		w.scans++
	}
	for n := range 100 {
		*list = append(*list, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.Int64(int64(key(n))).Proto()}})
	}
	return sample
}

// wantSplits checks the states of the decisions of the policy split, and returns the decisions.
func (w *splitWorld) wantSplits(want string) []*metasrvpb.Decision {
	w.t.Helper()
	all := slices.DeleteFunc(w.decisions(), func(d *metasrvpb.Decision) bool { return !isRepartition(d) })
	var states []string
	for _, d := range all {
		states = append(states, strings.TrimPrefix(d.State.String(), "DECISION_STATE_"))
	}
	if strings.Join(states, " ") != want {
		w.t.Fatalf("want %q, got %v\n%v", want, all, w.loop.Policies())
	}
	return all
}

func (w *splitWorld) wantHeld(text string) {
	w.t.Helper()
	if held := w.loop.Policies()[3].HeldBack; !strings.Contains(strings.Join(held, "\n"), text) {
		w.t.Errorf("the policy is held back by %q, want %q", held, text)
	}
}

func (w *splitWorld) wantBound(want int64) {
	w.t.Helper()
	record, err := router.Get(w.View(), metasrv.FirstTableID)
	if bounds := record.Table.GetPartitionRule().GetRange().GetBounds(); len(bounds) != 2 || bounds[0].Values[0].GetInt64Value() != want {
		w.t.Errorf("the bounds are %v (%v), want %d", bounds, err, want)
	}
}

func (w *splitWorld) awaitSampling() {
	w.t.Helper()
	for range 120 {
		if w.pass(time.Second); len(w.decisions()) > 0 && w.decisions()[0].Note != "" {
			break
		}
	}
	w.wantSplits("ADMITTED")
}

func TestBusyRegionIsSplitAndMovedApart(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.awaitSampling()
		w.lead() // the next metasrv leader takes a sample of its own
		// The first load window of the new regions divides the history. A move that finishes within
		// it would take a part of the measurement away.
		w.copying = true
		w.pass(time.Minute)
		w.copying = false
		w.pass(2 * time.Minute)
		w.wantSplits("DONE")
		w.wantBound(50)
		if got := w.replicas(); got[1] != 1 || got[2] != 1 {
			t.Errorf("the nodes have %v replicas", got)
		}
		explained := ""
		for number := range uint32(2) {
			id := metasrv.NewRegionID(metasrv.FirstTableID, number+1)
			if l := w.loadHistory.Region(id, time.Now()).Forecasts[12].Load.Write; l < 400 || l > 500 {
				t.Errorf("region %s is expected at %.0f, want half of 900", id, l)
			}
			e, err := explain.Of(w.View(), id, time.Now())
			explained += fmt.Sprint(e, err)
		}
		if !strings.Contains(explained, "replaced region 1024/0") {
			t.Error(explained)
		}
	})
}

// The forecast of a region that was idle stays below the threshold for days.
func TestNewLoadCausesASplit(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.wcus = 0
		w.pass(time.Minute)
		w.wcus = 900
		w.pass(50 * time.Second) // the step counts when its first minute is recorded
		w.wantSplits("")
		w.pass(3 * time.Minute)
		w.wantSplits("DONE")
	})
}

func TestSplitThatCannotHelp(t *testing.T) {
	for reason, key := range map[string]func(int) int{
		"the host 7 has 100 % of its load": func(int) int { return 7 },
		"its key (host) only rises":        func(n int) int { return n },
	} {
		simulateSplits(t, 1, func(w *splitWorld) {
			w.requestedKey = key
			w.pass(2 * time.Minute)
			w.lead()
			w.pass(3 * time.Minute)
			w.wantSplits("FAILED")
			w.wantHeld(reason)
			w.bytes = 11e9
			w.pass(45 * time.Second)
			w.wantSplits("FAILED DONE")
			w.wantBound(500)
		})
	}
}

func TestSplitNeedsAbleNodes(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		report := w.nodes[0].OnReport
		w.nodes[0].OnReport = func(req *metasrvpb.HeartbeatRequest) {
			report(req)
			req.Node.Abilities = nil
		}
		w.pass(2 * time.Minute)
		w.wantSplits("")
		w.wantHeld("datanode 1 can't split regions")
	})
}

func TestSplitOfHashTables(t *testing.T) {
	simulateSplits(t, 2, func(w *splitWorld) {
		w.pass(3 * time.Minute)
		w.wantSplits("DONE")
		if got := w.replicas(); got[1]+got[2] != 4 {
			t.Errorf("the nodes have %v replicas", got)
		}
	})
	simulateSplits(t, 9, func(w *splitWorld) {
		w.pass(2 * time.Minute)
		w.wantSplits("")
		w.wantHeld("doubles all 9 regions of its table for the sake of 1")
	})
}

func TestFewSplitsAtOnce(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.wcus, w.bytes = 0, 11e9
		for _, name := range []string{"a", "b", "c", "d"} {
			w.CreateTable(name, 1, 2)
		}
		w.pass(4 * time.Minute)
		all := w.wantSplits("DONE DONE DONE DONE DONE")
		for i, d := range all[maxSplits:] {
			if d.DecidedAtMs < all[i].EndedAtMs {
				t.Errorf("%v overlaps %v", d, all[i])
			}
		}
	})
}

func TestSplitObeysTheOperator(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.awaitSampling()
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{}}})
		w.pass(time.Minute)
		w.wantSplits("ADMITTED")
		w.set(splitPolicy, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Resume{Resume: true}})
		w.pass(time.Minute)
		w.requestedKey = func(n int) int { return 100 + scattered(n) }
		w.review(w.wantSplits("EXPIRED PROPOSED")[1].DecisionId, true)
		w.pass(time.Minute)
		w.wantSplits("EXPIRED DONE")
		w.wantBound(150)
	})
}

// A merge is advised a day after the last peak, and waits for a review even in the mode auto.
func TestMergeAdvice(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.wcus, w.bytes = 0, 11e9
		w.pass(2 * time.Minute)
		w.bytes = 1e6
		w.skip(2 * time.Hour)
		w.wcus = 400
		w.pass(2 * time.Minute)
		w.wcus = 0
		w.pass(time.Minute)
		w.skip(23 * time.Hour)
		w.wantSplits("DONE")
		w.skip(3 * time.Hour)
		w.review(w.wantSplits("DONE PROPOSED")[1].DecisionId, true)
		w.pass(2 * time.Minute)
		w.wantSplits("DONE DONE")
		if got := w.replicas(); got[1]+got[2] != 1 {
			t.Errorf("the nodes have %v replicas", got)
		}
	})
}

func TestProposedMoveDoesNotDelayASplit(t *testing.T) {
	simulateSplits(t, 1, func(w *splitWorld) {
		w.wcus = 0
		w.set(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, metasrvpb.PolicyMode_POLICY_MODE_ADVISE)
		w.pass(time.Minute)
		if _, err := w.loop.recordDecisions(w.t.Context(), &metasrvpb.Decision{
			Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Kind: metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER,
			State: metasrvpb.DecisionState_DECISION_STATE_PROPOSED, RegionId: uint64(metasrv.NewRegionID(metasrv.FirstTableID, 0)),
			FromNodeId: 1, ToNodeId: 2, Reason: "node 1 is busier", DecidedAtMs: time.Now().UnixMilli(),
		}); err != nil {
			w.t.Fatal(err)
		}
		w.bytes = 15e9
		w.pass(2 * time.Minute)
		w.wantSplits("DONE")
		if !slices.ContainsFunc(w.decisions(), func(d *metasrvpb.Decision) bool { return d.Note == "the region needs a split now" }) {
			w.t.Errorf("the proposal has not expired: %v", w.decisions())
		}
	})
}
