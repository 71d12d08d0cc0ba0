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

// Defaults of the limits.
const (
	DefaultCopiesPerNode = 2
	DefaultMoveRest      = 4 * time.Hour
	DefaultLeaderRest    = time.Hour

	DefaultAddNodeAhead   = 6 * time.Hour
	DefaultRemoveNodePast = 7 * 24 * time.Hour
	DefaultAddNodeRest    = 30 * time.Minute
	DefaultRemoveNodeRest = 24 * time.Hour
)

// policies has the default mode of each policy, in display order.
var policies = []policyDefault{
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

// Settings are the settings of the scheduler, with a mode for each policy and with defaults for
// missing values.
type Settings struct {
	*metasrvpb.SchedulerSettings
	// Version rises with each change. ConfigureScheduler can name it.
	Version uint64
	// PausedAt is the leader time at which the pause began.
	PausedAt state.LeaderTime
}

// SettingsOf returns the settings in a state.
func SettingsOf(v interface {
	Get(key string) ([]byte, bool)
}) (Settings, error) {
	r, err := storedSettings(v)
	if err != nil {
		return Settings{}, err
	}
	return WithDefaults(r), nil
}

// WithDefaults fills the defaults into a record, and returns its settings. Apply code must not call
// it, because the defaults of members with another build may differ.
func WithDefaults(r *storagepb.SchedulerRecord) Settings {
	s := Settings{r.Settings, r.Version, state.LeaderTime(r.PausedAtMs)}
	all := make([]*metasrvpb.PolicySetting, 0, len(policies))
	for _, p := range policies {
		setting := &metasrvpb.PolicySetting{Policy: p.policy, Mode: p.mode}
		if i := indexOf(s.Policies, p.policy); i >= 0 {
			setting = s.Policies[i]
		}
		all = append(all, setting)
	}
	s.Policies = all
	if s.CopiesPerNode == 0 {
		s.CopiesPerNode = DefaultCopiesPerNode
	}
	for _, t := range []struct {
		of       *uint64
		standard time.Duration
	}{
		{&s.MoveRestMs, DefaultMoveRest}, {&s.LeaderRestMs, DefaultLeaderRest},
		{&s.AddNodeAheadMs, DefaultAddNodeAhead}, {&s.RemoveNodePastMs, DefaultRemoveNodePast},
		{&s.AddNodeRestMs, DefaultAddNodeRest}, {&s.RemoveNodeRestMs, DefaultRemoveNodeRest},
	} {
		if *t.of == 0 {
			*t.of = uint64(t.standard.Milliseconds())
		}
	}
	return s
}

func indexOf(list []*metasrvpb.PolicySetting, policy metasrvpb.SchedulerPolicy) int {
	return slices.IndexFunc(list, func(s *metasrvpb.PolicySetting) bool { return s.Policy == policy })
}

// Mode returns the mode of a policy.
func (s Settings) Mode(policy metasrvpb.SchedulerPolicy) metasrvpb.PolicyMode {
	if i := indexOf(s.Policies, policy); i >= 0 {
		return s.Policies[i].Mode
	}
	return metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// SetBack returns the command that demotes a policy to advice only. The command is refused if the
// settings have changed since s was read from v.
func (s Settings) SetBack(v state.View, policy metasrvpb.SchedulerPolicy, why string) *storagepb.ConfigureScheduler {
	return &storagepb.ConfigureScheduler{Version: s.Version, Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{
		Policy: policy, Mode: metasrvpb.PolicyMode_POLICY_MODE_ADVISE, Reason: why, SetBack: v.ClusterVersion() >= ControlsSince,
	}}}
}

// MoveRest returns the cooldown of a region after a replica has moved.
func (s Settings) MoveRest() time.Duration { return milliseconds(s.MoveRestMs) }

// LeaderRest returns the cooldown of a region after its leader has changed.
func (s Settings) LeaderRest() time.Duration { return milliseconds(s.LeaderRestMs) }

// AddNodeAhead returns how far ahead the expected load counts for adding a datanode.
func (s Settings) AddNodeAhead() time.Duration { return milliseconds(s.AddNodeAheadMs) }

// RemoveNodePast returns how much load history counts for removing a datanode.
func (s Settings) RemoveNodePast() time.Duration { return milliseconds(s.RemoveNodePastMs) }

// AddNodeRest returns the cooldown between a change of the datanodes and the next addition.
func (s Settings) AddNodeRest() time.Duration { return milliseconds(s.AddNodeRestMs) }

// RemoveNodeRest returns the cooldown between a change of the datanodes and the next removal or
// replacement.
func (s Settings) RemoveNodeRest() time.Duration { return milliseconds(s.RemoveNodeRestMs) }

func milliseconds(ms uint64) time.Duration {
	return time.Duration(ms) * time.Millisecond
}

// PauseEnd returns when the pause ends. It is zero if the pause lasts until it is ended.
func (s Settings) PauseEnd() time.Time {
	if s.GetPause().GetDurationMs() == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.Pause.SinceMs).Add(milliseconds(s.Pause.DurationMs))
}

// Paused returns a message if the scheduler is paused at now. Otherwise it returns "".
func (s Settings) Paused(now time.Time) string {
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

// Excludes reports whether no policy may move the replicas and region leaders of a table.
func (s Settings) Excludes(table metasrv.TableName) bool {
	return excludedIndex(s.SchedulerSettings, table) >= 0
}

// OpensIn returns the time until the next time window for executing decisions opens, or 0 if
// decisions may be executed now.
func (s Settings) OpensIn(now time.Time) time.Duration {
	if len(s.Windows) == 0 {
		return 0
	}
	now = now.UTC()
	midnight := now.Truncate(24 * time.Hour)
	soonest := time.Duration(-1)
	for _, w := range s.Windows {
		// The window of yesterday may still be open. The next one begins within a week.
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
