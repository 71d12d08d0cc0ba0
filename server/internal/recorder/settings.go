package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// settings holds the text of each setting by its name. A setting that isn't set has no entry.
type settings map[string]string

func settingChanged(name, old, next string) event {
	text := "was changed from " + old + " to " + next
	switch {
	case next == "true":
		text = "was turned on"
	case old == "true":
		text = "was turned off"
	case old == "":
		text = "was set to " + next
	case next == "":
		text = "was unset. It was " + old
	}
	return newEvent(classCluster, "setting_changed", "%s %s", name, text)
}

// changedKeys returns the keys whose entries differ, sorted.
func changedKeys(old, next map[string]string) (keys []string) {
	for key, value := range next {
		if before, ok := old[key]; !ok || before != value {
			keys = append(keys, key)
		}
	}
	for key := range old {
		if _, ok := next[key]; !ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// scalarSettings returns the numbers and switches of m, so that a new setting needs no code here.
// It names them as metactl does: the field repair_after_ms is "repair-after".
func scalarSettings(prefix string, m proto.Message) settings {
	all := settings{}
	for field, value := range m.ProtoReflect().Range {
		if field.Message() != nil {
			continue
		}
		name := prefix + strings.ReplaceAll(string(field.Name()), "_", "-")
		number, _ := value.Interface().(uint64)
		if short, ok := strings.CutSuffix(name, "-ms"); ok {
			all[short] = (time.Duration(number) * time.Millisecond).String()
		} else if short, ok := strings.CutSuffix(name, "-bytes"); ok {
			all[short] = humanize.Comma(int64(number)) + " bytes"
		} else {
			all[name] = value.String()
		}
	}
	return all
}

// configEvents describes a change of the cluster's settings.
func configEvents(old, next *storagepb.ClusterConfig) (all []event) {
	switch mode := next.GetMaintenance(); {
	case proto.Equal(old.GetMaintenance(), mode):
	case mode == nil:
		all = append(all, newEvent(classCluster, "maintenance_ended", "maintenance mode ended"))
	default:
		all = append(all, newEvent(classCluster, "maintenance_began", "maintenance mode began").withReason(mode.Reason))
	}
	before, after := scalarSettings("", old), scalarSettings("", next)
	for _, name := range changedKeys(before, after) {
		switch {
		case name == "longest-lease", name == "lease-changes": // bookkeeping
		case before[name] == "" && (name == "lease" || name == "repair-after"): // a new cluster stores its flags
		case name == "extended-lease":
			lease := cmp.Or(after[name], after["lease"])
			all = append(all, newEvent(classProblem, "lease_adapted", "metasrv adapted the length of leases to its load: %s", lease))
		default:
			all = append(all, settingChanged("setting "+name, before[name], after[name]))
		}
	}
	return all
}

// schedulerEvents describes a change of the scheduler's settings.
func schedulerEvents(oldRecord, nextRecord *storagepb.SchedulerRecord) (all []event) {
	old, next := effectiveSettings(oldRecord), effectiveSettings(nextRecord)
	switch pause := next.Pause; {
	case proto.Equal(old.Pause, pause):
	case pause == nil:
		all = append(all, newEvent(classCluster, "scheduler_resumed", "the scheduler resumed"))
	default:
		all = append(all, newEvent(classCluster, "scheduler_paused", "the scheduler was paused").withReason(pause.Reason))
	}
	for i, p := range next.Policies {
		if was := old.Policies[i].Mode; was != p.Mode {
			e := settingChanged("policy "+enumText(p.Policy, "SCHEDULER_POLICY_"), enumText(was, "POLICY_MODE_"), enumText(p.Mode, "POLICY_MODE_"))
			all = append(all, e.withReason(p.Reason))
		}
	}
	before, after := schedulerSettings(old), schedulerSettings(next)
	for _, name := range changedKeys(before, after) {
		all = append(all, settingChanged(name, before[name], after[name]))
	}
	return all
}

func effectiveSettings(r *storagepb.SchedulerRecord) *metasrvpb.SchedulerSettings {
	stored := cmp.Or(r.GetSettings(), &metasrvpb.SchedulerSettings{})
	return decision.WithDefaults(&storagepb.SchedulerRecord{Settings: stored}).SchedulerSettings
}

func schedulerSettings(s *metasrvpb.SchedulerSettings) settings {
	all := scalarSettings("scheduler limit ", s)
	for _, rule := range s.Rules {
		all["placement rule "+rule.Name] = describeRule(rule)
	}
	for _, name := range s.ExcludedTables {
		all["the balancing of table "+catalog.NameOf(name).String()] = "off"
	}
	var windows []string
	for _, w := range s.Windows {
		text := fmt.Sprintf("%02d:%02d-%02d:%02d", w.BeginMinute/60, w.BeginMinute%60, w.EndMinute/60, w.EndMinute%60)
		for _, day := range w.Weekdays {
			text += " " + time.Weekday(day%7).String()
		}
		windows = append(windows, text)
	}
	all["the scheduler's time window"] = cmp.Or(strings.Join(windows, ", "), "any time")
	return all
}

func describeRule(r *metasrvpb.PlacementRule) string {
	var parts []string
	for verb, labels := range map[string]map[string]string{"require": r.Require, "forbid": r.Forbid} {
		for key, value := range labels {
			parts = append(parts, verb+" "+key+"="+value)
		}
	}
	if r.Spread != "" {
		parts = append(parts, "spread "+r.Spread)
	}
	slices.Sort(parts)
	subject := "replicas"
	if r.Leaders {
		subject = "leaders"
	}
	if n := r.TableName; n != nil {
		subject += " of " + strings.Trim(n.CatalogName+"."+n.SchemaName+"."+n.TableName, ".")
	}
	return "[" + subject + ": " + strings.Join(parts, ", ") + "]"
}
