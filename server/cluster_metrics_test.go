package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// eventuallyMetrics waits until /metrics has all of the lines.
func (m *testMemberServer) eventuallyMetrics(t *testing.T, lines ...string) {
	t.Helper()
	lacking := ""
	defer func() {
		if t.Failed() {
			t.Logf("/metrics lacks %s", lacking)
		}
	}()
	right := func() bool {
		_, metrics := m.get(t, "/metrics")
		for _, lacking = range lines {
			if !strings.Contains(metrics, "\n"+lacking+"\n") {
				return false
			}
		}
		return true
	}
	eventually(t, "the metrics are right", right)
}

// A member whose state is old isn't ready.
func TestMetricsOfALaggingMember(t *testing.T) {
	m := startFollower(t)
	m.node.setAge(time.Second)
	m.eventuallyMetrics(t, "metasrv_ready 1", "metasrv_state_age_seconds 1")
	m.node.setAge(time.Minute)
	m.eventuallyMetrics(t, "metasrv_ready 0", "metasrv_state_age_seconds 60")
}

func TestMetricsOfAStandingProcedure(t *testing.T) {
	m := startLeader(t)
	eventually(t, "procedures are watched", func() bool { return m.services.progress.Load() != nil })
	m.services.progress.Store(&progress{1, moves.Standstill{ProcedureID: 5, For: time.Hour}})
	m.eventuallyMetrics(t, "metasrv_procedures_running 1", "metasrv_procedure_standstill_seconds 3600")
}

// The metrics have the times of the certificates for both ports.
func TestMetricsOfCertificates(t *testing.T) {
	ca := certstest.New(t)
	c := certificateCollector{"client": certstest.Open(t, ca.Member("m1")), "peer": certstest.Open(t, ca.Member("m1"))}
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			got[name] = int64(m.GetGauge().GetValue())
		}
	}
	for port, store := range c {
		own, cas := store.Validity()
		for name, want := range map[string]time.Time{
			"metasrv_certificate_not_before_timestamp_seconds member": own.From, "metasrv_certificate_not_after_timestamp_seconds member": own.Until,
			"metasrv_certificate_not_before_timestamp_seconds ca": cas.From, "metasrv_certificate_not_after_timestamp_seconds ca": cas.Until,
		} {
			if name = fmt.Sprintf("%s %s", name, port); want.IsZero() || got[name] != want.Unix() {
				t.Errorf("%s is %d, want %d", name, got[name], want.Unix())
			}
		}
	}
}
