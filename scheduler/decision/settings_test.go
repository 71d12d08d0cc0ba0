package decision_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const (
	off    = metasrvpb.PolicyMode_POLICY_MODE_OFF
	advise = metasrvpb.PolicyMode_POLICY_MODE_ADVISE
	auto   = metasrvpb.PolicyMode_POLICY_MODE_AUTO
)

func (c cluster) configure(cmd *storagepb.ConfigureScheduler) error {
	c.t.Helper()
	result := &storagepb.SchedulerRecord{}
	err := c.propose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, cmd, result)
	if err != nil {
		return err
	}
	if got := decision.WithDefaults(result); got.Version != c.settings().Version || !proto.Equal(got.SchedulerSettings, c.settings().SchedulerSettings) {
		c.t.Errorf("the result of %v is %v, the settings are %v", cmd, got, c.settings())
	}
	return nil
}

func (c cluster) settings() decision.Settings {
	c.t.Helper()
	s, err := decision.SettingsOf(c.View())
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

func mode(p metasrvpb.SchedulerPolicy, m metasrvpb.PolicyMode) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{Policy: p, Mode: m}}}
}

func limits(l *metasrvpb.SchedulerLimits) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Limits{Limits: l}}
}

func windows(list ...*metasrvpb.TimeWindow) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Windows{Windows: &metasrvpb.TimeWindows{Windows: list}}}
}

func rule(r *metasrvpb.PlacementRule) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Rule{Rule: r}}
}

func removal(name string) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_RemoveRule{RemoveRule: name}}
}

func TestSettings(t *testing.T) {
	c := newCluster(t)
	if s := c.settings(); s.Mode(balance) != auto || s.Mode(relief) != auto || s.Mode(split) != advise || s.Mode(capacity) != advise ||
		len(s.Policies) != 5 || s.CopiesPerNode != 2 || s.MoveCooldown() != 4*time.Hour || s.LeaderCooldown() != time.Hour || s.Version != 0 ||
		s.AddNodeHorizon() != 6*time.Hour || s.RemoveNodeLookback() != 7*24*time.Hour || s.AddNodeCooldown() != 30*time.Minute || s.RemoveNodeCooldown() != 24*time.Hour {
		t.Errorf("defaults: %v", s)
	}
	c.want(c.configure(mode(balance, off)), nil)
	c.want(c.configure(mode(balance, off)), nil) // changes nothing
	c.want(c.configure(mode(capacity, auto)), nil)
	if s := c.settings(); s.Mode(balance) != off || s.Mode(relief) != auto || s.Mode(capacity) != auto || s.Version != 2 {
		t.Errorf("after changes of modes: %v", s)
	}
	c.want(c.configure(mode(balance, 0)), nil)
	stale := mode(balance, off)
	stale.Version = 2
	c.want(c.configure(stale), metasrv.ErrSchedulerChanged)
	if s := c.settings(); s.Mode(balance) != auto {
		t.Errorf("after the default was restored: %v", s)
	}
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{Copies: proto.Uint32(9), MoveRestMs: proto.Uint64(5000)})), nil)
	c.want(c.configure(limits(&metasrvpb.SchedulerLimits{CopyBytesPerSecond: proto.Uint64(1 << 20), MoveRestMs: proto.Uint64(0)})), nil)
	if s := c.settings(); s.Copies != 9 || s.CopyBytesPerSecond != 1<<20 || s.MoveCooldown() != 4*time.Hour {
		t.Errorf("after changes of limits: %v", s)
	}
	one, more := windows(&metasrvpb.TimeWindow{BeginMinute: 1}), windows(&metasrvpb.TimeWindow{BeginMinute: 2})
	more.GetWindows().Add = true
	c.want(c.configure(one), nil)
	c.want(c.configure(more), nil)
	if w := c.settings().Windows; len(w) != 2 || w[1].BeginMinute != 2 {
		t.Errorf("after an added window: %v", w)
	}
	c.want(c.configure(one), nil)
	if w := c.settings().Windows; len(w) != 1 {
		t.Errorf("after all windows were replaced: %v", w)
	}
	c.want(c.configure(rule(&metasrvpb.PlacementRule{Name: "a", Spread: "zone"})), nil)
	c.want(c.configure(rule(&metasrvpb.PlacementRule{Name: "b", Spread: "rack"})), nil)
	c.want(c.configure(rule(&metasrvpb.PlacementRule{Name: "a", Forbid: map[string]string{"host": "h"}})), nil)
	if r := c.settings().Rules; len(r) != 2 || r[0].Spread != "" || r[0].Forbid["host"] != "h" {
		t.Errorf("rules: %v", r)
	}
	c.want(c.configure(removal("a")), nil)
	if r := c.settings().Rules; len(r) != 1 || r[0].Name != "b" {
		t.Errorf("rules: %v", r)
	}
}

// Members store the results of commands. Members of different builds may have different defaults,
// so a result must not have any.
func TestResultsHaveNoDefaults(t *testing.T) {
	c := newCluster(t)
	result := &storagepb.SchedulerRecord{}
	c.want(c.propose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, limits(&metasrvpb.SchedulerLimits{Copies: proto.Uint32(9)}), result), nil)
	if want := (&storagepb.SchedulerRecord{Version: 1, Settings: &metasrvpb.SchedulerSettings{Copies: 9}}); !proto.Equal(result, want) {
		t.Errorf("the result is %v, want %v", result, want)
	}
}

// A refusal names the field and what the field can have.
func TestInvalidSettings(t *testing.T) {
	c := newCluster(t)
	named := func(r *metasrvpb.PlacementRule) *storagepb.ConfigureScheduler {
		r.Name = "r"
		return rule(r)
	}
	zone := map[string]string{"zone": "a"}
	for _, tt := range []struct {
		cmd         *storagepb.ConfigureScheduler
		field, says string
	}{
		{&storagepb.ConfigureScheduler{}, "change", "windows, rule or remove_rule"},
		{mode(9, auto), "policy.policy", "balance (1)"},
		{mode(balance, 9), "policy.mode", "off (1), advise (2), auto (3)"},
		{limits(&metasrvpb.SchedulerLimits{SplitBytes: proto.Uint64(1000)}), "limits.split_bytes", "64 MB"},
		{limits(&metasrvpb.SchedulerLimits{CopiesPerNode: proto.Uint32(101)}), "limits.copies_per_node", "1 to 100"},
		{limits(&metasrvpb.SchedulerLimits{Copies: proto.Uint32(10_001)}), "limits.copies", "1 to 10000"},
		{limits(&metasrvpb.SchedulerLimits{MoveRestMs: proto.Uint64(1 << 40)}), "limits.move_rest_ms", "720h0m0s"},
		{limits(&metasrvpb.SchedulerLimits{AddNodeAheadMs: proto.Uint64(1000)}), "limits.add_node_ahead_ms", "60000 to 86400000 (24h0m0s), or 0 for the default, 6h0m0s"},
		{limits(&metasrvpb.SchedulerLimits{RemoveNodePastMs: proto.Uint64(8 * 24 * 3_600_000)}), "limits.remove_node_past_ms", "168h0m0s"},
		{limits(&metasrvpb.SchedulerLimits{AddNodeRestMs: proto.Uint64(1 << 40)}), "limits.add_node_rest_ms", "30m0s"},
		{limits(&metasrvpb.SchedulerLimits{RemoveNodeRestMs: proto.Uint64(1 << 40)}), "limits.remove_node_rest_ms", "24h0m0s"},
		{limits(&metasrvpb.SchedulerLimits{LeaderRestMs: proto.Uint64(1 << 40)}), "limits.leader_rest_ms", "720h0m0s"},
		{windows(&metasrvpb.TimeWindow{}, &metasrvpb.TimeWindow{BeginMinute: 1440}), "windows[1].begin_minute", "0 to 1439"},
		{windows(&metasrvpb.TimeWindow{EndMinute: 1440}), "windows[0].end_minute", "0 to 1439"},
		{windows(&metasrvpb.TimeWindow{Weekdays: []uint32{7}}), "windows[0].weekdays", "0 (Sunday) to 6"},
		{windows(&metasrvpb.TimeWindow{Weekdays: []uint32{1, 1}}), "windows[0].weekdays", "once"},
		{rule(&metasrvpb.PlacementRule{Require: zone}), "rule.name", "empty"},
		{named(&metasrvpb.PlacementRule{}), "rule", "at least one of require, forbid and spread"},
		{named(&metasrvpb.PlacementRule{Require: zone, Forbid: zone}), "rule.forbid", "zone=a"},
		{named(&metasrvpb.PlacementRule{Require: zone, Spread: "zone"}), "rule.spread", "one value"},
		{named(&metasrvpb.PlacementRule{Leaders: true, Spread: "zone"}), "rule.spread", "one leader"},
		{named(&metasrvpb.PlacementRule{Require: map[string]string{"zone": ""}}), "rule.require", "1 to 255"},
		{named(&metasrvpb.PlacementRule{Require: zone, TableName: &metasrvpb.TableName{TableName: "t"}}), "rule.table_name.catalog_name", "empty"},
		{removal("none"), "remove_rule", "no rule"},
	} {
		err := c.configure(tt.cmd)
		if e, ok := errors.AsType[*metasrv.Error](err); !ok || e.Field != tt.field || !strings.Contains(e.Message, tt.says) {
			t.Errorf("%v: %v; want %q of %s", tt.cmd, err, tt.says, tt.field)
		}
	}
}

func TestOpensIn(t *testing.T) {
	night := &metasrvpb.TimeWindow{BeginMinute: 22 * 60, EndMinute: 6 * 60, Weekdays: []uint32{1, 2, 3, 4, 5}}
	noon := &metasrvpb.TimeWindow{BeginMinute: 12 * 60, EndMinute: 13 * 60}
	sunday := &metasrvpb.TimeWindow{Weekdays: []uint32{0}} // the whole day
	for _, tt := range []struct {
		windows []*metasrvpb.TimeWindow
		now     string // 2026-12-20 is a Sunday
		want    time.Duration
	}{
		{nil, "2026-12-20T03:00:00Z", 0},
		{[]*metasrvpb.TimeWindow{night}, "2026-12-21T22:00:00Z", 0},
		{[]*metasrvpb.TimeWindow{night}, "2026-12-22T05:59:59Z", 0},
		{[]*metasrvpb.TimeWindow{night}, "2026-12-22T06:00:00Z", 16 * time.Hour},
		{[]*metasrvpb.TimeWindow{night}, "2026-12-19T05:00:00Z", 0}, // since Friday
		{[]*metasrvpb.TimeWindow{night}, "2026-12-20T05:00:00Z", 41 * time.Hour},
		{[]*metasrvpb.TimeWindow{night, noon}, "2026-12-20T05:00:00Z", 7 * time.Hour},
		{[]*metasrvpb.TimeWindow{noon}, "2026-12-20T13:30:00+01:00", 0},
		{[]*metasrvpb.TimeWindow{sunday}, "2026-12-20T23:59:00Z", 0},
		{[]*metasrvpb.TimeWindow{sunday}, "2026-12-21T00:00:00Z", 6 * 24 * time.Hour},
	} {
		now, err := time.Parse(time.RFC3339, tt.now)
		if err != nil {
			t.Fatal(err)
		}
		s := decision.Settings{SchedulerSettings: &metasrvpb.SchedulerSettings{Windows: tt.windows}}
		if got := s.TimeUntilNextWindow(now); got != tt.want {
			t.Errorf("at %s, windows %v open in %s, want %s", tt.now, tt.windows, got, tt.want)
		}
	}
}
