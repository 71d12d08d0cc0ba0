package monitor

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// schedulerNotices returns a warning if the scheduler is paused, and a warning for each policy that
// was automatically downgraded to advise mode.
func schedulerNotices(s *snapshot) (notices []health.Problem) {
	set := s.scheduler
	if set == nil {
		return nil
	}
	if set.PauseReason(s.now) != "" {
		notices = append(notices, health.SchedulerPaused(set.PauseEnd(), set.Pause.Reason).Since(time.UnixMilli(set.Pause.SinceMs)))
	}
	for _, p := range set.Policies {
		if p.SetBack {
			retryAtMs := cmp.Or(p.Retry.GetNextAtMs(), s.retryAtMs[p.Policy])
			notices = append(notices, health.PolicyDowngraded(policyName(p.Policy), p.Reason, retryAtMs))
		}
	}
	return notices
}

func policyName(p metasrvpb.SchedulerPolicy) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "SCHEDULER_POLICY_"))
}

var (
	schedulerPausedDesc  = newClusterMetricDesc("scheduler_paused", "1 while the scheduler is paused, else 0.")
	policyDowngradedDesc = newClusterMetricDesc("scheduler_policy_set_back", "1 if metasrv has set a policy back to advise, else 0.", "policy")
	ruleViolationsDesc   = newClusterMetricDesc("placement_rule_violations", "Regions that violate a placement rule.", "rule")
	datanodesWantedDesc  = newClusterMetricDesc("datanodes_wanted", "Number of datanodes that an autoscaler should run.")
	datanodesAdvisedDesc = newClusterMetricDesc("datanodes_advised", "Number of datanodes after all open advice.")
)

// schedulerCollector exports the scheduler settings and the desired datanode count. Only the
// metasrv leader emits these metrics.
type schedulerCollector struct{ *Monitor }

// Describe implements prometheus.Collector.
func (schedulerCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{schedulerPausedDesc, policyDowngradedDesc, ruleViolationsDesc, datanodesWantedDesc, datanodesAdvisedDesc} {
		out <- d
	}
}

// Collect implements prometheus.Collector. It leaves out stats that can't be read.
func (c schedulerCollector) Collect(out chan<- prometheus.Metric) {
	tracker, view, now := c.member.HeartbeatTracker(), c.member.View(), time.Now()
	if tracker == nil {
		return
	}
	set, err := decision.SettingsOf(view)
	if err != nil {
		return
	}
	gauge := func(desc *prometheus.Desc, value int, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...)
	}
	one := map[bool]int{true: 1}
	gauge(schedulerPausedDesc, one[set.PauseReason(now) != ""])
	for _, p := range set.Policies {
		gauge(policyDowngradedDesc, one[p.SetBack], policyName(p.Policy))
	}
	if result := c.violations.Load(); result != nil {
		for _, v := range result.rules {
			out <- prometheus.MustNewConstMetric(ruleViolationsDesc, prometheus.GaugeValue, float64(v.Regions), v.Rule)
		}
	}
	statuses, err := tracker.Nodes(view, now)
	if err != nil || control.Quarantined(view) { // a restored state may lack datanodes
		return
	}
	if n, err := capacity.TargetCountsOf(view, statuses, now); err == nil {
		gauge(datanodesWantedDesc, n.Wanted)
		gauge(datanodesAdvisedDesc, n.Advised)
	}
}
