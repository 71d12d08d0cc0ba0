package decision

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Bounds for the values of scheduler settings.
const (
	MaxCopiesPerNode = 100
	MaxCopies        = 10_000
	MaxDatanodes     = 100_000
	MaxCooldown      = 30 * 24 * time.Hour
	// MaxNodeAhead is the maximum forecast horizon for adding a datanode. MaxNodePast is the
	// maximum lookback period for removing one. MinNodeTime is the minimum for both.
	MaxNodeAhead = 24 * time.Hour
	MaxNodePast  = 7 * 24 * time.Hour
	MinNodeTime  = time.Minute
	MaxWindows   = 50
	MaxRules     = 100
	MaxLabels    = 20
	// MaxLabelBytes is the maximum length of a label name or value, in bytes.
	MaxLabelBytes = 255
	// MinSplitBytes is well above the size of an empty region, which no split reduces.
	MinSplitBytes = 64_000_000

	minutesPerDay = 24 * 60
)

// minVersionForConfigure returns the minimum command version that supports all fields set in cmd.
func minVersionForConfigure(cmd *storagepb.ConfigureScheduler) uint32 {
	switch change := cmd.GetChange().(type) {
	case *storagepb.ConfigureScheduler_Pause, *storagepb.ConfigureScheduler_Resume,
		*storagepb.ConfigureScheduler_ExcludeTable, *storagepb.ConfigureScheduler_IncludeTable:
		return OperatorControlsVersion
	case *storagepb.ConfigureScheduler_Rule:
		if change.Rule.GetTableId() != 0 {
			return catalog.TableIdentityMinVersion
		}
	case *storagepb.ConfigureScheduler_Policy:
		if change.Policy.GetRetry() != nil {
			return PolicyRetryVersion
		}
		if change.Policy.GetSetBack() {
			return OperatorControlsVersion
		}
	case *storagepb.ConfigureScheduler_Limits:
		if l := change.Limits; l != nil && (l.MinDatanodes != nil || l.MaxDatanodes != nil || l.SplitBytes != nil) {
			return OperatorControlsVersion
		}
	}
	return 0
}

// configure changes one scheduler setting and returns the stored record, without defaults filled
// in. It returns ErrInvalidArgument if the change is invalid, and ErrSchedulerChanged if
// cmd.Version is set but stale.
func configure(tx state.Tx, cmd *storagepb.ConfigureScheduler) (*storagepb.SchedulerRecord, error) {
	r, err := storedSettings(tx)
	if err != nil {
		return nil, err
	}
	if cmd.Version != 0 && cmd.Version != r.Version {
		return nil, metasrv.ErrSchedulerChanged.With("the settings of the scheduler have version %d, but the change was made for version %d", r.Version, cmd.Version)
	}
	before := state.Encode(r)
	switch change := cmd.Change.(type) {
	case *storagepb.ConfigureScheduler_Policy:
		err = setMode(r.Settings, change.Policy, tx.ClusterVersion())
	case *storagepb.ConfigureScheduler_Limits:
		err = setLimits(r.Settings, change.Limits)
	case *storagepb.ConfigureScheduler_Windows:
		err = setWindows(r.Settings, change.Windows)
	case *storagepb.ConfigureScheduler_Rule:
		if err = bindRule(tx, change.Rule); err == nil {
			err = setRule(r.Settings, change.Rule)
		}
	case *storagepb.ConfigureScheduler_RemoveRule:
		err = removeRule(r.Settings, change.RemoveRule)
	case *storagepb.ConfigureScheduler_Pause:
		err = setPause(r, change.Pause, tx.Now())
	case *storagepb.ConfigureScheduler_Resume:
		err = resumeScheduler(r, change.Resume)
	case *storagepb.ConfigureScheduler_ExcludeTable:
		err = excludeTable(tx, r.Settings, change.ExcludeTable)
	case *storagepb.ConfigureScheduler_IncludeTable:
		err = includeTable(r.Settings, change.IncludeTable)
	default:
		// Don't list the newer options here. The message is stored as a replicated result, so it
		// must stay identical to the text of command version 3.
		err = metasrv.InvalidArgument("change", "is missing; it can be policy, limits, windows, rule or remove_rule")
	}
	if err != nil {
		return nil, err
	}
	forgetLeftBehind(r, cmd)
	if string(state.Encode(r)) != string(before) {
		r.Version++
		tx.Put(SettingsKey, state.Encode(r))
	}
	return r, nil
}

func setMode(s *metasrvpb.SchedulerSettings, p *metasrvpb.PolicySetting, clusterVersion uint32) error {
	split := p.GetPolicy() == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT
	switch {
	case !isValidPolicy(p.GetPolicy()):
		return metasrv.InvalidArgument("policy.policy", "is %d; it can be balance (1), relief (2), rules (3), split (4) or capacity (5)", p.GetPolicy())
	case p.Mode < 0 || p.Mode > metasrvpb.PolicyMode_POLICY_MODE_AUTO:
		return metasrv.InvalidArgument("policy.mode", "is %d; it can be off (1), advise (2), auto (3), or 0 for the default", p.Mode)
	case split && p.Mode == metasrvpb.PolicyMode_POLICY_MODE_AUTO && clusterVersion < SplitsVersion:
		return metasrv.InvalidArgument("policy.mode", "is auto; policy split can be off or advise, because metasrv can't split regions itself")
	case len(p.Reason) > MaxTextBytes:
		return metasrv.InvalidArgument("policy.reason", "has %d bytes, but can have at most %d", len(p.Reason), MaxTextBytes)
	}
	if i := policyIndex(s.Policies, p.Policy); i >= 0 && p.Retry == nil && keepsBackoff(s.Policies[i], p) {
		p.Retry = s.Policies[i].Retry
	}
	s.Policies = slices.DeleteFunc(s.Policies, func(old *metasrvpb.PolicySetting) bool { return old.Policy == p.Policy })
	if p.Mode != metasrvpb.PolicyMode_POLICY_MODE_UNSPECIFIED {
		s.Policies = append(s.Policies, p)
	}
	return nil
}

// keepsBackoff reports whether next is a setback from the mode "auto", or only confirms that mode.
func keepsBackoff(old, next *metasrvpb.PolicySetting) bool {
	return old.Mode == metasrvpb.PolicyMode_POLICY_MODE_AUTO && (next.SetBack || next.Mode == old.Mode)
}

func setLimits(s *metasrvpb.SchedulerSettings, l *metasrvpb.SchedulerLimits) error {
	switch {
	case l.GetCopiesPerNode() > MaxCopiesPerNode:
		return metasrv.InvalidArgument("limits.copies_per_node", "is %d; it can be 1 to %d, or 0 for the default, %d",
			l.GetCopiesPerNode(), MaxCopiesPerNode, DefaultCopiesPerNode)
	case l.GetSplitBytes() != 0 && l.GetSplitBytes() < MinSplitBytes:
		return metasrv.InvalidArgument("limits.split_bytes", "is %d; it must be at least %d (64 MB), or 0 for the default", l.GetSplitBytes(), MinSplitBytes)
	case l.GetCopies() > MaxCopies:
		return metasrv.InvalidArgument("limits.copies", "is %d; it can be 1 to %d, or 0 for no limit", l.GetCopies(), MaxCopies)
	}
	for _, t := range []struct {
		field                           string
		ms                              uint64
		shortest, longest, defaultValue time.Duration
	}{
		{"move_rest_ms", l.GetMoveRestMs(), time.Millisecond, MaxCooldown, DefaultMoveCooldown},
		{"leader_rest_ms", l.GetLeaderRestMs(), time.Millisecond, MaxCooldown, DefaultLeaderCooldown},
		{"add_node_ahead_ms", l.GetAddNodeAheadMs(), MinNodeTime, MaxNodeAhead, DefaultAddNodeAhead},
		{"remove_node_past_ms", l.GetRemoveNodePastMs(), MinNodeTime, MaxNodePast, DefaultRemoveNodePast},
		{"add_node_rest_ms", l.GetAddNodeRestMs(), time.Millisecond, MaxCooldown, DefaultAddNodeCooldown},
		{"remove_node_rest_ms", l.GetRemoveNodeRestMs(), time.Millisecond, MaxCooldown, DefaultRemoveNodeCooldown},
	} {
		if t.ms != 0 && (t.ms < uint64(t.shortest.Milliseconds()) || t.ms > uint64(t.longest.Milliseconds())) {
			return metasrv.InvalidArgument("limits."+t.field, "is %d; it can be %d to %d (%s), or 0 for the default, %s",
				t.ms, t.shortest.Milliseconds(), t.longest.Milliseconds(), t.longest, t.defaultValue)
		}
	}
	if err := setDatanodeLimits(s, l); err != nil {
		return err
	}
	setIfNotNil(&s.CopiesPerNode, l.CopiesPerNode)
	setIfNotNil(&s.Copies, l.Copies)
	setIfNotNil(&s.CopyBytesPerSecond, l.CopyBytesPerSecond)
	setIfNotNil(&s.SplitBytes, l.SplitBytes)
	setIfNotNil(&s.MoveRestMs, l.MoveRestMs)
	setIfNotNil(&s.LeaderRestMs, l.LeaderRestMs)
	setIfNotNil(&s.AddNodeAheadMs, l.AddNodeAheadMs)
	setIfNotNil(&s.RemoveNodePastMs, l.RemoveNodePastMs)
	setIfNotNil(&s.AddNodeRestMs, l.AddNodeRestMs)
	setIfNotNil(&s.RemoveNodeRestMs, l.RemoveNodeRestMs)
	return nil
}

// setDatanodeLimits sets and validates the minimum and maximum datanode counts.
func setDatanodeLimits(s *metasrvpb.SchedulerSettings, l *metasrvpb.SchedulerLimits) error {
	setIfNotNil(&s.MinDatanodes, l.MinDatanodes)
	setIfNotNil(&s.MaxDatanodes, l.MaxDatanodes)
	switch {
	case s.MinDatanodes > MaxDatanodes:
		return metasrv.InvalidArgument("limits.min_datanodes", "is %d; it can be 1 to %d, or 0 for the default", s.MinDatanodes, MaxDatanodes)
	case s.MaxDatanodes > MaxDatanodes:
		return metasrv.InvalidArgument("limits.max_datanodes", "is %d; it can be 1 to %d, or 0 for the default", s.MaxDatanodes, MaxDatanodes)
	case s.MaxDatanodes == 0 || s.MinDatanodes <= s.MaxDatanodes:
		return nil
	case l.MaxDatanodes == nil:
		return metasrv.InvalidArgument("limits.min_datanodes", "is %d, which is above the maximum, %d", s.MinDatanodes, s.MaxDatanodes)
	}
	return metasrv.InvalidArgument("limits.max_datanodes", "is %d, which is below the minimum, %d", s.MaxDatanodes, s.MinDatanodes)
}

func setIfNotNil[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

func setWindows(s *metasrvpb.SchedulerSettings, change *metasrvpb.TimeWindows) error {
	windows := change.GetWindows()
	if change.GetAdd() {
		windows = slices.Concat(s.Windows, windows)
	}
	if len(windows) > MaxWindows {
		return metasrv.InvalidArgument("windows", "would have %d entries, but can have at most %d", len(windows), MaxWindows)
	}
	for i, w := range change.GetWindows() {
		field := fmt.Sprintf("windows[%d].", i)
		switch {
		case w.GetBeginMinute() >= minutesPerDay:
			return metasrv.InvalidArgument(field+"begin_minute", "is %d; it can be 0 to %d", w.GetBeginMinute(), minutesPerDay-1)
		case w.GetEndMinute() >= minutesPerDay:
			return metasrv.InvalidArgument(field+"end_minute", "is %d; it can be 0 to %d", w.GetEndMinute(), minutesPerDay-1)
		}
		for j, day := range w.GetWeekdays() {
			if day > 6 || slices.Contains(w.Weekdays[:j], day) {
				return metasrv.InvalidArgument(field+"weekdays", "has %v; it can have each number from 0 (Sunday) to 6 once", w.Weekdays)
			}
		}
	}
	s.Windows = windows
	return nil
}

func setRule(s *metasrvpb.SchedulerSettings, r *metasrvpb.PlacementRule) error {
	if err := validateRule(r); err != nil {
		return err
	}
	if i := slices.IndexFunc(s.Rules, func(old *metasrvpb.PlacementRule) bool { return old.Name == r.Name }); i >= 0 {
		s.Rules[i] = r
		return nil
	}
	if len(s.Rules) >= MaxRules {
		return metasrv.InvalidArgument("rule", "is one too many: there are %d rules, which is the maximum", len(s.Rules))
	}
	s.Rules = append(s.Rules, r)
	return nil
}

func removeRule(s *metasrvpb.SchedulerSettings, name string) error {
	var names []string
	for i, r := range s.Rules {
		if r.Name == name {
			s.Rules = slices.Delete(s.Rules, i, i+1)
			return nil
		}
		names = append(names, r.Name)
	}
	return metasrv.InvalidArgument("remove_rule", "is %q, which is no rule; the rules are %q", name, names)
}

func validateRule(r *metasrvpb.PlacementRule) error {
	if err := metasrv.ValidateName("rule.name", r.GetName()); err != nil {
		return err
	}
	if err := validateRuleScope(r.TableName); err != nil {
		return err
	}
	if err := validateLabels("rule.require", r.Require); err != nil {
		return err
	}
	if err := validateLabels("rule.forbid", r.Forbid); err != nil {
		return err
	}
	for _, label := range slices.Sorted(maps.Keys(r.Require)) {
		if value, forbidden := r.Forbid[label]; forbidden && value == r.Require[label] {
			return metasrv.InvalidArgument("rule.forbid", "has %s=%s, which the rule also requires", label, value)
		}
	}
	switch {
	case len(r.Spread) > MaxLabelBytes:
		return metasrv.InvalidArgument("rule.spread", "has %d bytes; the name of a label can have at most %d", len(r.Spread), MaxLabelBytes)
	case r.Spread != "" && r.Leaders:
		return metasrv.InvalidArgument("rule.spread", "is %q, but a region has only one leader. Give replicas a rule of their own", r.Spread)
	case r.Spread != "" && r.Require[r.Spread] != "":
		return metasrv.InvalidArgument("rule.spread", "is %q, but the rule requires one value of this label", r.Spread)
	case len(r.Require)+len(r.Forbid) == 0 && r.Spread == "":
		return metasrv.InvalidArgument("rule", "a rule needs at least one of require, forbid and spread")
	}
	return nil
}

// validateRuleScope checks that n is empty or has the form catalog, catalog.schema or
// catalog.schema.table.
func validateRuleScope(n *metasrvpb.TableName) error {
	parts := []struct{ field, name string }{
		{"rule.table_name.catalog_name", n.GetCatalogName()},
		{"rule.table_name.schema_name", n.GetSchemaName()},
		{"rule.table_name.table_name", n.GetTableName()},
	}
	for i, part := range parts {
		later := slices.ContainsFunc(parts[i:], func(p struct{ field, name string }) bool { return p.name != "" })
		if !later {
			return nil
		}
		if err := metasrv.ValidateName(part.field, part.name); err != nil {
			return err
		}
	}
	return nil
}

func validateLabels(field string, labels map[string]string) error {
	if len(labels) > MaxLabels {
		return metasrv.InvalidArgument(field, "has %d labels, but can have at most %d", len(labels), MaxLabels)
	}
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		if n, m := len(label), len(labels[label]); n == 0 || m == 0 || n > MaxLabelBytes || m > MaxLabelBytes {
			return metasrv.InvalidArgument(field, "has %q=%q; the name and the value of a label can have 1 to %d bytes", label, labels[label], MaxLabelBytes)
		}
	}
	return nil
}
