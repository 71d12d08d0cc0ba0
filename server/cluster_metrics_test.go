package server

import (
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/server/internal/monitor"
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
	eventually(t, "procedures are watched", func() bool { return m.monitor.Progress.Load() != nil })
	m.monitor.Progress.Store(&monitor.ProcedureProgress{Running: 1, LongestStall: moves.StalledProcedure{ProcedureID: 5, For: time.Hour}})
	m.eventuallyMetrics(t, "metasrv_procedures_running 1", "metasrv_procedure_standstill_seconds 3600")
}
