package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/internal/health"
)

// securityCollector exports when the credentials of callers expire, and which security settings
// differ between the members.
type securityCollector struct{ *Monitor }

var (
	callerExpiryDesc = prometheus.NewDesc("metasrv_caller_credential_not_after_timestamp_seconds",
		"Earliest expiry among the credentials of this member's callers, by kind: token, certificate, or ca.", []string{"kind"}, nil)
	callersExpiringDesc = prometheus.NewDesc("metasrv_caller_credentials_expiring",
		"Credentials of this member's callers that expire within 14 days and have used four fifths of their life, by kind.", []string{"kind"}, nil)
	settingDiffersDesc = newClusterMetricDesc("security_setting_differs", "1 if a security setting differs between the members, else 0.", "setting")
)

// Describe implements prometheus.Collector.
func (securityCollector) Describe(out chan<- *prometheus.Desc) {
	out <- callerExpiryDesc
	out <- callersExpiringDesc
	out <- settingDiffersDesc
}

// Collect implements prometheus.Collector.
func (c securityCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, label string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, label)
	}
	now, seen, expiring := time.Now(), map[string]bool{}, map[string]float64{}
	for _, cred := range c.Authorizer.CallerCredentials(now) {
		if !seen[cred.Kind] {
			seen[cred.Kind] = true
			gauge(callerExpiryDesc, float64(cred.Until.Unix()), cred.Kind)
		}
		if cred.ExpiresSoon(now) {
			expiring[cred.Kind]++
		}
	}
	for _, kind := range health.CredentialKinds() {
		gauge(callersExpiringDesc, expiring[kind], kind)
	}
	if c.member.RequireLeader() != nil {
		return
	}
	differs := map[string]float64{}
	for _, setting := range c.memberSecuritySettings(c.member.Members()).Differences() {
		differs[setting.Flag] = 1
	}
	for _, setting := range health.SecuritySettings() {
		gauge(settingDiffersDesc, differs[setting.Flag], setting.Flag)
	}
}
