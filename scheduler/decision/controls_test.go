package decision_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

func pause(p *metasrvpb.SchedulerPause) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{Pause: p}}
}

func resume(wanted bool) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Resume{Resume: wanted}}
}

func excludeTable(table string) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_ExcludeTable{ExcludeTable: clustertest.TableName(table)}}
}

func includeTable(table string) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_IncludeTable{IncludeTable: clustertest.TableName(table)}}
}

func TestPause(t *testing.T) {
	c, noon := newCluster(t), time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	c.want(c.configure(pause(&metasrvpb.SchedulerPause{SinceMs: noon.UnixMilli(), DurationMs: 7_200_000, Reason: "load test"})), nil)
	if s := c.settings(); !strings.Contains(s.PauseReason(noon), "until 2026-03-02 14:00:00 UTC (load test)") || s.PauseReason(noon.Add(2*time.Hour)) != "" {
		t.Errorf("a pause of 2 hours is %q at first, and %q at its end", s.PauseReason(noon), s.PauseReason(noon.Add(2*time.Hour)))
	}
	c.want(c.configure(pause(&metasrvpb.SchedulerPause{SinceMs: noon.UnixMilli()})), nil)
	for _, invalid := range []*storagepb.ConfigureScheduler{
		resume(false), pause(&metasrvpb.SchedulerPause{DurationMs: 1 << 40}),
		pause(&metasrvpb.SchedulerPause{Reason: strings.Repeat("x", decision.MaxTextBytes+1)}),
	} {
		c.want(c.configure(invalid), metasrv.ErrInvalidArgument)
	}
	if c.settings().PauseReason(noon.AddDate(1, 0, 0)) == "" {
		t.Error("a pause without an end has ended")
	}
	c.want(c.configure(resume(true)), nil)
	c.want(c.configure(resume(true)), nil)
	if s := c.settings(); s.PauseReason(noon) != "" || s.Mode(balance) != auto {
		t.Errorf("after the pause: %v", s)
	}
}

func TestExcludedTables(t *testing.T) {
	tables := clustertest.New(t)
	tables.Register(1)
	tables.CreateTable("a", 1, 1)
	c := cluster{tables.Node, t}
	excluded := func(table string) bool { return c.settings().Excludes(catalog.NameOf(clustertest.TableName(table))) }
	c.want(c.configure(excludeTable("b")), metasrv.ErrTableNotFound)
	c.want(c.configure(excludeTable("a")), nil)
	c.want(c.configure(excludeTable("a")), nil)
	if !excluded("a") || excluded("b") {
		t.Errorf("excluded are %v, want a", c.settings().ExcludedTables)
	}
	c.want(c.configure(includeTable("a")), nil)
	c.want(c.configure(includeTable("a")), metasrv.ErrInvalidArgument)
	if excluded("a") {
		t.Error("a is still excluded")
	}
}

func TestMinimumAndMaximumOfDatanodes(t *testing.T) {
	c := newCluster(t)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{MinDatanodes: proto.Uint32(5)})), nil)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(4)})), metasrv.ErrInvalidArgument)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(decision.MaxDatanodes + 1)})), metasrv.ErrInvalidArgument)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(5)})), nil)
	if s := c.settings(); s.MinDatanodes != 5 || s.MaxDatanodes != 5 {
		t.Errorf("the settings are %v, want 5 to 5 datanodes", s)
	}
}

// A person can reject advice that the platform has got, until the platform accepts it.
func TestRejectBeforeAcceptance(t *testing.T) {
	c := newCluster(t)
	for awaits, want := range map[bool]error{true: nil, false: metasrv.ErrDecisionEnded} {
		d := c.record(&metasrvpb.Decision{Policy: capacity, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: admitted})[0]
		d.State, d.AwaitsAcceptance = running, awaits
		c.record(d)
		c.want(c.review(d.DecisionId, false), want)
		if d = c.get(d.DecisionId); (d.State == rejected) != awaits || d.AwaitsAcceptance {
			t.Errorf("awaits acceptance: %t; after the rejection, the decision is %v", awaits, d)
		}
	}
}

// Members of version 3 refuse to execute splits, so all members must do that.
func TestSplitsNeedVersion4(t *testing.T) {
	c := cluster{memory.NewAt(decision.Since, decision.NewApplier()), t}
	advice := newDecision(proposed)
	advice.Kind = metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION
	c.record(advice)
	c.want(c.review(1, true), metasrv.ErrInvalidArgument)
	c.want(c.configure(mode(split, auto)), metasrv.ErrInvalidArgument)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{SplitBytes: proto.Uint64(1e9)})), metasrv.ErrClusterVersion)
}

// Members of version 3 get none of the later fields. A policy can be demoted all the same.
func TestControlsNeedVersion4(t *testing.T) {
	c := cluster{memory.NewAt(decision.Since, decision.NewApplier()), t}
	for _, cmd := range []*storagepb.ConfigureScheduler{
		pause(&metasrvpb.SchedulerPause{}), resume(true), excludeTable("a"), includeTable("a"), limits(&metasrvpb.SchedulerLimits{MaxDatanodes: proto.Uint32(5)}),
	} {
		c.want(c.configure(cmd), metasrv.ErrClusterVersion)
	}
	c.want(c.configure(c.settings().DowngradeCommand(c.View(), balance, "why")), nil)
	if s := c.settings(); s.Mode(balance) != advise {
		t.Errorf("after balance was set back: %v", s)
	}
}
