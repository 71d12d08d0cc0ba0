package autoadmin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
)

// playOverload runs two datanodes for some minutes. Node 1 has two regions at 55 %, and node 2 has
// one with otherLoad. Moves never end, and splits are refused.
func playOverload(minutes int, otherLoad float64, prepare func(*SimulatedLoop)) *SimulatedLoop {
	store, now := history.NewStore(), newRounds().now
	recorder := history.NewSimulatedLoop(store, map[metasrv.TableID]int{metasrv.FirstTableID: 3})
	o := NewSimulatedLoop(store, nil, now)
	prepare(o)
	describe := func(s *heartbeat.NodeStatus) {
		s.Record.Info.Labels, s.Record.Info.Abilities = map[string]string{"zone": "c"}, []metasrvpb.Ability{metasrvpb.Ability_ABILITY_REPARTITION}
		s.Stat.CpuUsage = min(1, s.Stat.CpuUsage)
	}
	nodes := []heartbeat.NodeStatus{status(1, 1100, describe), status(2, otherLoad, describe)}
	tables := []Table{{ID: metasrv.FirstTableID, Regions: []balance.Region{{Replicas: []int{0}}, {Replicas: []int{0}}, {Replicas: []int{1}}}}}
	var running []Procedure
	for range minutes {
		now = now.Add(time.Minute)
		recorder.Add(now.Unix()-60, now.Unix(), func(id metasrv.RegionID) heartbeat.Rates {
			return heartbeat.Rates{WCUs: []float64{550, 550, otherLoad}[id.Number()]}
		})
		for _, d := range o.Round(now, nodes, running, slices.Values(tables)) {
			if isRepartition(d) {
				o.Refuse(d, "one key has its load")
				continue
			}
			spec := &storagepb.ProcedureSpec{
				Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, RegionId: d.RegionId, NodeId: d.FromNodeId, TargetNodeId: d.ToNodeId,
			}
			running = append(running, Procedure{&storagepb.ProcedureRecord{Id: d.DecisionId, Spec: spec}, metasrv.NodeID(d.FromNodeId)})
		}
	}
	return o
}

func TestOverloadReason(t *testing.T) {
	defaults := func(*SimulatedLoop) {}
	splits := func(o *SimulatedLoop) { o.SplitAutomatically(0) }
	modes := func(mode metasrvpb.PolicyMode, setBack bool) func(*SimulatedLoop) {
		return func(o *SimulatedLoop) {
			for _, p := range o.settings.Policies {
				p.Mode, p.SetBack = mode, setBack
			}
		}
	}
	for name, test := range map[string]struct {
		minutes   int
		otherLoad float64
		prepare   func(*SimulatedLoop)
		want      string
	}{
		"a burst":         {20, 880, defaults, ""},
		"being relieved":  {50, 0, defaults, ""},
		"all are full":    {50, 880, defaults, "Add a datanode with zone=c"},
		"splits are off":  {50, 600, modes(metasrvpb.PolicyMode_POLICY_MODE_OFF, false), "metactl scheduler set split auto"},
		"split advice":    {80, 600, defaults, "metactl decision approve 1"},
		"too early":       {50, 600, splits, "only for an overload of 60 minutes"},
		"a refused split": {80, 600, splits, "one key has its load"},
		"off":             {50, 0, modes(metasrvpb.PolicyMode_POLICY_MODE_OFF, false), "the policy balance is off"},
		"advise":          {50, 0, modes(modeAdvise, false), "metactl decision approve 1"},
		"set back":        {50, 0, modes(modeAdvise, true), "set back to advise until 06:01 UTC"},
		"paused":          {50, 0, func(o *SimulatedLoop) { o.settings.Pause = &metasrvpb.SchedulerPause{} }, "metactl scheduler resume"},
		"time window": {50, 0, func(o *SimulatedLoop) {
			o.settings.Windows = []*metasrvpb.TimeWindow{{BeginMinute: 600, EndMinute: 660}}
		}, "begins at 10:00 UTC"},
	} {
		o := playOverload(test.minutes, test.otherLoad, test.prepare)
		got := o.OverloadReason(1)
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") || o.OverloadReason(2) != "" {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
	if all := playOverload(50, 0, defaults).overloads; len(all) != 1 || all[0].Cause != health.OverloadRelieving {
		t.Errorf("during a move, the overloads are %+v", all)
	}
}

// The status names the command that ends an overload.
func TestLiveOverloadOfAnExcludedTable(t *testing.T) {
	live(t, 2, func(t *testing.T, s *site) {
		s.window, s.writes = time.Minute, each(240)
		s.lead()
		id := s.spread("t", 4)
		table, err := catalog.GetStoredTable(s.View(), id)
		if err != nil {
			t.Fatal(err)
		}
		name := &metasrvpb.TableName{CatalogName: table.Name.Catalog, SchemaName: table.Name.Schema, TableName: "t"}
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_ExcludeTable{ExcludeTable: name}})
		s.pass(6 * time.Minute)
		notices := health.Texts(s.loop.OverloadNotices())
		if len(notices) != 1 || !strings.Contains(notices[0], "metactl scheduler include") || !slices.Contains(s.loop.Policies()[1].HeldBack, notices[0]) {
			t.Errorf("the notices are %q, and the policies %v", notices, s.loop.Policies())
		}
		s.configure(&storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_IncludeTable{IncludeTable: name}})
		if s.pass(4 * time.Minute); len(s.loop.OverloadNotices()) != 0 {
			t.Errorf("the notices are still %q", s.loop.OverloadNotices())
		}
	})
}
