package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type settingsPage struct {
	*page
	Config    *panel[*metasrvpb.GetConfigResponse]
	Scheduler *panel[*metasrvpb.GetSchedulerResponse]
}

func showSettings(p *page) error {
	return p.render("settings", "Settings", settingsPage{
		page:      p,
		Config:    fetch(p, p.cluster.GetConfig, &metasrvpb.GetConfigRequest{}),
		Scheduler: fetch(p, p.scheduler.GetScheduler, &metasrvpb.GetSchedulerRequest{}),
	})
}

// setting is a row of the settings page. Its name is the same as in metactl.
type setting struct{ Name, Value, Meaning string }

// ClusterSettings returns the settings of "metactl config set".
func (s settingsPage) ClusterSettings() []setting {
	c := s.Config.Data.GetConfig()
	lease := exactDuration(c.GetLeaseMs())
	if c.GetExtendedLeaseMs() > 0 {
		lease += ", extended to " + exactDuration(c.GetExtendedLeaseMs())
	}
	return []setting{
		{"lease", lease, "How long a datanode may serve its regions after a heartbeat. A failover waits for the lease."},
		{"max-failed-percent", formatCount(c.GetMaxFailedPercent()), "Failover halts if a higher percentage of the datanodes is silent."},
		{"zone-failover", onOff(c.GetZoneFailover()), "Whether a lost zone fails over, however large it is."},
		{"repair-after", formatOr(c.GetRepairAfterMs(), exactDuration, "never"), "How long a datanode may be silent before its replicas are rebuilt."},
		{"min-in-sync-replicas", formatCount(max(1, c.GetMinInSyncReplicas())), "In-sync replicas that a write needs, unless its table has a minimum."},
		{"eligible-leader-replicas", onOff(c.GetEligibleLeaderReplicas()), "Whether the last replicas to leave a region below its minimum can be elected."},
		{"drop-retention", formatOr(c.GetDropRetentionMs(), exactDuration, "none"), "How long a dropped table can be brought back."},
		{"state-quota", formatOr(c.GetStateQuotaBytes(), humanize.IBytes, "none"), "Size of the state at which new keys and tables are refused."},
	}
}

// SchedulerLimits returns the settings of "metactl scheduler limits".
func (s settingsPage) SchedulerLimits() []setting {
	c := s.Scheduler.Data.GetSettings()
	megabytes := func(bytes uint64) string { return humanize.Commaf(float64(bytes) / 1e6) }
	return []setting{
		{"copies-per-node", formatCount(c.GetCopiesPerNode()), "Replicas that are copied from and to a datanode at once."},
		{"copies", formatOr(c.GetCopies(), formatCount, "no limit"), "Replicas that are copied in the whole cluster at once."},
		{"copy-mbps", formatOr(c.GetCopyBytesPerSecond(), megabytes, "no limit"), "MB per second that all copies transfer together."},
		{"move-rest", exactDuration(c.GetMoveRestMs()), "Cooldown of a region after one of its replicas has moved."},
		{"leader-rest", exactDuration(c.GetLeaderRestMs()), "Cooldown of a region after its leader has changed."},
		{"split-mb", formatOr(c.GetSplitBytes(), megabytes, "not set"), "Size in MB above which the policy split divides a region."},
		{"min-datanodes", formatOr(c.GetMinDatanodes(), formatCount, "not set"), "Fewest datanodes that the policy capacity asks for."},
		{"max-datanodes", formatOr(c.GetMaxDatanodes(), formatCount, "not set"), "Most datanodes that the policy capacity asks for."},
		{"add-node-ahead", exactDuration(c.GetAddNodeAheadMs()), "A datanode is added for the load that is expected in this time."},
		{"remove-node-past", exactDuration(c.GetRemoveNodePastMs()), "A datanode is removed only if it wasn't needed for this time."},
		{"add-node-rest", exactDuration(c.GetAddNodeRestMs()), "Cooldown after a change of the datanodes, before one is added."},
		{"remove-node-rest", exactDuration(c.GetRemoveNodeRestMs()), "Cooldown after a change of the datanodes, before one is removed."},
	}
}

// Windows describes when decisions may be executed.
func (s settingsPage) Windows() []string {
	return mapSlice(s.Scheduler.Data.GetSettings().GetWindows(), func(w *metasrvpb.TimeWindow) string {
		days := mapSlice(w.GetWeekdays(), func(day uint32) string { return time.Weekday(day).String()[:3] })
		begin, end := w.GetBeginMinute(), w.GetEndMinute()
		return fmt.Sprintf("%02d:%02d–%02d:%02d UTC %s", begin/60, begin%60, end/60, end%60, strings.Join(days, ", "))
	})
}

// formatOr formats n, or returns the meaning of zero.
func formatOr[N uint32 | uint64](n N, format func(N) string, zero string) string {
	if n == 0 {
		return zero
	}
	return format(n)
}

// exactDuration returns a duration as metactl accepts it, such as 1.5s or 1h30m.
func exactDuration(ms uint64) string {
	text := (time.Duration(ms) * time.Millisecond).String()
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(text)
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}
