package decision

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Default values of the scheduler settings.
const (
	DefaultCopiesPerNode  = 2
	DefaultMoveCooldown   = 4 * time.Hour
	DefaultLeaderCooldown = time.Hour
	DefaultSplitBytes     = 10_000_000_000

	DefaultAddNodeAhead       = 6 * time.Hour
	DefaultRemoveNodePast     = 7 * 24 * time.Hour
	DefaultAddNodeCooldown    = 30 * time.Minute
	DefaultRemoveNodeCooldown = 24 * time.Hour
)

// policyDefaults lists the default mode of each policy, in display order.
var policyDefaults = []policyDefault{
	{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, metasrvpb.PolicyMode_POLICY_MODE_AUTO},
	{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, metasrvpb.PolicyMode_POLICY_MODE_AUTO},
	{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES, metasrvpb.PolicyMode_POLICY_MODE_AUTO},
	{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT, metasrvpb.PolicyMode_POLICY_MODE_ADVISE},
	{metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, metasrvpb.PolicyMode_POLICY_MODE_ADVISE},
}

type policyDefault struct {
	policy metasrvpb.SchedulerPolicy
	mode   metasrvpb.PolicyMode
}

// Settings holds the effective scheduler settings, with defaults filled in.
type Settings struct {
	*metasrvpb.SchedulerSettings
	// Version increases with each change. Pass it in ConfigureScheduler for a compare-and-swap
	// update.
	Version uint64
	// PausedAt is the leader time at which the scheduler was paused.
	PausedAt state.LeaderTime
	// CopiesPerNodeSet is true if an operator has set CopiesPerNode.
	CopiesPerNodeSet bool
}

// SettingsOf reads the scheduler settings from v and fills in the defaults.
func SettingsOf(v interface {
	Get(key string) ([]byte, bool)
}) (Settings, error) {
	r, err := storedSettings(v)
	if err != nil {
		return Settings{}, err
	}
	return WithDefaults(r), nil
}

// WithDefaults fills in the defaults in r and returns the resulting settings. State machine code
// must not call it, because members running different releases may have different defaults.
func WithDefaults(r *storagepb.SchedulerRecord) Settings {
	s := Settings{r.Settings, r.Version, state.LeaderTime(r.PausedAtMs), r.Settings.GetCopiesPerNode() > 0}
	all := make([]*metasrvpb.PolicySetting, 0, len(policyDefaults))
	for _, p := range policyDefaults {
		setting := &metasrvpb.PolicySetting{Policy: p.policy, Mode: p.mode}
		if i := policyIndex(s.Policies, p.policy); i >= 0 {
			setting = s.Policies[i]
		}
		all = append(all, setting)
	}
	s.Policies = all
	if s.CopiesPerNode == 0 {
		s.CopiesPerNode = DefaultCopiesPerNode
	}
	if s.SplitBytes == 0 {
		s.SplitBytes = DefaultSplitBytes
	}
	for _, t := range []struct {
		field        *uint64
		defaultValue time.Duration
	}{
		{&s.MoveRestMs, DefaultMoveCooldown}, {&s.LeaderRestMs, DefaultLeaderCooldown},
		{&s.AddNodeAheadMs, DefaultAddNodeAhead}, {&s.RemoveNodePastMs, DefaultRemoveNodePast},
		{&s.AddNodeRestMs, DefaultAddNodeCooldown}, {&s.RemoveNodeRestMs, DefaultRemoveNodeCooldown},
	} {
		if *t.field == 0 {
			*t.field = uint64(t.defaultValue.Milliseconds())
		}
	}
	return s
}

func policyIndex(list []*metasrvpb.PolicySetting, policy metasrvpb.SchedulerPolicy) int {
	return slices.IndexFunc(list, func(s *metasrvpb.PolicySetting) bool { return s.Policy == policy })
}

// Mode returns whether the given policy is off, only advises, or acts automatically.
func (s Settings) Mode(policy metasrvpb.SchedulerPolicy) metasrvpb.PolicyMode {
	if i := policyIndex(s.Policies, policy); i >= 0 {
		return s.Policies[i].Mode
	}
	return metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// ReasonPlatformGone is the reason for the only setback that is never retried. The platform has
// asked for no more events, and the mode may have been "advise" before. Stored settings have this
// text, so it must not change.
const ReasonPlatformGone = "the platform responded with 410 Gone, so --platform-url takes no more events"

// DowngradeCommand returns the command that switches policy to "advise" mode. The command fails if
// the settings have changed since s was read from v. The policy returns to "auto" after a backoff,
// unless why is ReasonPlatformGone.
func (s Settings) DowngradeCommand(v state.View, policy metasrvpb.SchedulerPolicy, why string) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Version: s.Version, Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{
		Policy: policy, Mode: metasrvpb.PolicyMode_POLICY_MODE_ADVISE, Reason: why, SetBack: v.ClusterVersion() >= OperatorControlsVersion,
	}}}
}

// MoveCooldown returns the cooldown of a region after a replica has moved.
func (s Settings) MoveCooldown() time.Duration { return milliseconds(s.MoveRestMs) }

// LeaderCooldown returns the cooldown of a region after its leader has changed.
func (s Settings) LeaderCooldown() time.Duration { return milliseconds(s.LeaderRestMs) }

// AddNodeHorizon returns the forecast horizon for deciding to add a datanode.
func (s Settings) AddNodeHorizon() time.Duration { return milliseconds(s.AddNodeAheadMs) }

// RemoveNodeLookback returns the lookback period for deciding to remove a datanode.
func (s Settings) RemoveNodeLookback() time.Duration { return milliseconds(s.RemoveNodePastMs) }

// AddNodeCooldown returns the cooldown after any scaling action before a datanode may be added.
func (s Settings) AddNodeCooldown() time.Duration { return milliseconds(s.AddNodeRestMs) }

// RemoveNodeCooldown returns the cooldown after any scaling action before a datanode may be removed
// or replaced.
func (s Settings) RemoveNodeCooldown() time.Duration { return milliseconds(s.RemoveNodeRestMs) }

func milliseconds(ms uint64) time.Duration {
	return time.Duration(ms) * time.Millisecond
}

// PauseEnd returns when the scheduler pause expires. It returns the zero time if there is no pause
// or the pause is indefinite.
func (s Settings) PauseEnd() time.Time {
	if s.GetPause().GetDurationMs() == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.Pause.SinceMs).Add(milliseconds(s.Pause.DurationMs))
}

// PauseReason returns a message for operators if the scheduler is paused at the given time, and ""
// otherwise.
func (s Settings) PauseReason(now time.Time) string {
	end := s.PauseEnd()
	if s.GetPause() == nil || !end.IsZero() && !now.Before(end) {
		return ""
	}
	text := "the scheduler is paused"
	if !end.IsZero() {
		text += " until " + end.UTC().Format(time.DateTime+" UTC")
	}
	if s.Pause.Reason != "" {
		text += " (" + s.Pause.Reason + ")"
	}
	return text + "; end that with: metactl scheduler resume"
}

// Excludes reports whether table is excluded from the policies' replica moves and leader transfers.
func (s Settings) Excludes(table metasrv.TableName) bool {
	return indexOfExcludedTable(s.SchedulerSettings, table) >= 0
}

// TimeUntilNextWindow returns the time until the next configured scheduling window opens, or 0 if
// decisions may be executed now.
func (s Settings) TimeUntilNextWindow(now time.Time) time.Duration {
	if len(s.Windows) == 0 {
		return 0
	}
	now = now.UTC()
	midnight := now.Truncate(24 * time.Hour)
	soonest := time.Duration(-1)
	for _, w := range s.Windows {
		// Start at yesterday, whose window may extend past midnight. Stop after a week, because the
		// schedule repeats weekly.
		for day := -1; day <= 7; day++ {
			date := midnight.AddDate(0, 0, day)
			if len(w.Weekdays) > 0 && !slices.Contains(w.Weekdays, uint32(date.Weekday())) {
				continue
			}
			begin, end := date.Add(minutes(w.BeginMinute)), date.Add(minutes(w.EndMinute))
			if w.EndMinute <= w.BeginMinute {
				end = end.AddDate(0, 0, 1)
			}
			if !now.Before(end) {
				continue
			}
			if wait := max(0, begin.Sub(now)); soonest < 0 || wait < soonest {
				soonest = wait
			}
		}
	}
	return soonest
}

func minutes(n uint32) time.Duration { return time.Duration(n) * time.Minute }

// storedSettings returns the record of the settings, without defaults.
func storedSettings(v interface {
	Get(key string) ([]byte, bool)
}) (*storagepb.SchedulerRecord, error) {
	r := &storagepb.SchedulerRecord{}
	if value, ok := v.Get(SettingsKey); ok {
		if err := state.Decode(value, r); err != nil {
			return nil, fmt.Errorf("%s: %w", SettingsKey, err)
		}
	}
	if r.Settings == nil {
		r.Settings = &metasrvpb.SchedulerSettings{}
	}
	return r, nil
}
