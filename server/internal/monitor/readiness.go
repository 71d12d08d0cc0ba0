package monitor

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv/raftfsm"
)

// CheckResult is the result of one health check. Err is nil if the check has passed.
type CheckResult struct {
	Name string
	Err  error
}

// Liveness returns the checks for /livez. If one fails, the process must be restarted.
func (m *Monitor) Liveness() []CheckResult {
	return []CheckResult{{"process", m.fatalError()}}
}

// fatalError returns the error that stopped the node, or nil while the node runs.
func (m *Monitor) fatalError() error {
	if !m.serving.Load() {
		return nil
	}
	select {
	case <-m.member.Done():
		return m.member.Err()
	default:
		return nil
	}
}

// Readiness returns the checks for /readyz. If one fails, clients should use another member.
func (m *Monitor) Readiness() []CheckResult {
	if !m.serving.Load() {
		return []CheckResult{{"node", errNotServing}}
	}
	status := m.member.Status()
	age, known := m.member.Age()
	_, leads := m.member.Leadership()
	checks := []CheckResult{{"node", m.fatalError()}, {Name: "state"}, {Name: "leader"}, {"disk", checkDisk(status, leads)}}
	if known && age > MaxStaleness {
		checks[1].Err = fmt.Errorf("its state was last known to be complete %s ago: it does not keep up with the metasrv leader, or does not reach it",
			age.Round(time.Second))
	}
	if status.ClusterID == 0 {
		checks[1].Err = errors.New("no entry of the cluster's log has been applied since this member started: that waits for a metasrv leader, " +
			"which a majority of the members elects")
	}
	if status.Waiting != "" {
		checks[1].Err = errors.New("the member waits for " + status.Waiting)
	}
	if status.ClusterID != 0 && !status.CaughtUp && !leads {
		checks[1].Err = fmt.Errorf("has applied %d entries of the log, and is still behind what the metasrv leader had at the start", status.AppliedIndex)
	}
	if status.Conflict != nil {
		checks[1].Err = status.Conflict
	}
	switch _, ok := m.member.Leader(); {
	case ok:
	case status.Waiting != "":
		checks[2].Err = errors.New("no metasrv leader is known yet: the member waits for " + status.Waiting)
	default:
		checks[2].Err = fmt.Errorf("no metasrv leader is known (raft is %s in term %d); a majority of the members must reach each other",
			status.State, status.Term)
	}
	if stalled := m.member.StalledVoters(); len(stalled) > 0 {
		checks[2].Err = fmt.Errorf("this member leads, but can't commit: its log entries don't reach %s", strings.Join(stalled, ", "))
	}
	if err := m.Authorizer.CheckAuthRequirement(); err != nil {
		checks = append(checks, CheckResult{"auth", err})
	}
	return checks
}

// MaxStaleness is the maximum replication lag at which a member passes the readiness check.
const MaxStaleness = 10 * time.Second

// checkDisk returns an error if a full disk keeps this follower from replicating. The leader always
// passes. A leader with a full disk hands over if it can, so clients have no better member to use.
func checkDisk(status raftfsm.Status, leads bool) error {
	// DiskOut normally implies a non-nil DiskFull, but the two fields are not read atomically.
	// Check both, in case space was freed in between.
	if !status.DiskOut || status.DiskFull == nil || leads {
		return nil
	}
	return fmt.Errorf("this member can't follow the metasrv leader: %w", status.DiskFull)
}

// AllPassed reports whether all checks have passed.
func AllPassed(checks []CheckResult) bool { return FailureSummary(checks) == "" }

// FailureSummary returns the joined error messages of the failed checks, or "" if all passed.
func FailureSummary(checks []CheckResult) string {
	var failed []string
	for _, c := range checks {
		if c.Err != nil {
			failed = append(failed, c.Err.Error())
		}
	}
	return strings.Join(failed, "; ")
}
