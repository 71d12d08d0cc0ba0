package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

// Status returns the status of this member. On the metasrv leader, it includes the problems of the
// cluster.
func (m *Monitor) Status(ctx context.Context) *metasrvpb.StatusResponse {
	status, now := m.member.Status(), time.Now()
	resp := &metasrvpb.StatusResponse{
		Header:         &metasrvpb.ResponseHeader{ClusterId: status.ClusterID, Revision: status.Revision},
		Member:         &metasrvpb.Member{Id: m.member.ID()},
		Leader:         m.member.LeaderInfo(),
		Term:           status.Term,
		AppliedIndex:   status.AppliedIndex,
		FlushedIndex:   status.FlushedIndex,
		ImageBytes:     status.ImageBytes,
		UptimeMs:       uint64(time.Since(m.startedAt).Milliseconds()),
		LeaderReady:    m.member.RequireLeader() == nil,
		ClusterVersion: status.ClusterVersion,
		Split:          status.Split,
		Quarantined:    status.Quarantined,
		WaitsFor:       status.Waiting,
		ClaimedBy:      status.ClaimedBy,
		NotReady:       FailureSummary(m.Readiness()),

		Process:        status.Process,
		LeaderPriority: &status.LeaderPriority,

		DiskFreeBytes: status.DiskFreeBytes,
		Security:      m.Settings(),
	}
	if status.DiskFull != nil {
		resp.DiskFull = status.DiskFull.Error()
		if resp.FullDiskMemberIds = status.FullVoters(); resp.FullDiskMemberIds == nil {
			resp.FullDiskMemberIds = []string{m.member.ID()}
		}
	}
	if status.Waiting != "" {
		resp.JoinWait = &metasrvpb.JoinWait{Command: status.JoinCommand, MemberSilent: status.InitialMemberSilent}
	}
	for _, other := range m.member.MemberInfos() {
		if other.GetId() == m.member.ID() {
			resp.Member = other
		}
	}
	problems, notices := m.ownProblems(status, now)
	resp.Problems = health.ToProtos(m.pods().Adapt(problems))
	var details []health.Problem
	if t := m.member.Term(); t != nil && resp.LeaderReady {
		resp.FailoverPaused, resp.OrphanedTables = m.member.PauseReason(m.member.View()), t.Restore.OrphanedTableCount()
		addLeaderProblems(resp, m.starts.leader.Update(m.pods().Adapt(m.leaderProblems(ctx, t, status, now)), now))
		details = m.leaderCluster(resp).Problems()
	} else {
		m.starts.leader.Update(nil, now)
		resp.Notices = health.Texts(notices)
		details = append(m.followerCluster(resp).Problems(), notices...)
	}
	if status.ClaimedBy != "" {
		details = append(details, health.ClaimedByOtherCluster(m.member.ID(), status.ClaimedBy))
	}
	for i, p := range details {
		if p.Kind() == health.KindQuarantined {
			details[i] = p.Since(time.UnixMilli(machine.QuarantineRecord(m.member.View()).GetSinceMs()))
		}
	}
	resp.Details = health.ToProtos(m.starts.details.Update(m.pods().Adapt(details), now))
	return resp
}

// leaderProblems returns the problems and the notices that the metasrv leader adds to its status.
func (m *Monitor) leaderProblems(ctx context.Context, t *member.Term, status raftfsm.Status, now time.Time) []health.Problem {
	view := m.member.View()
	problems := m.clusterProblems(t, status)
	if h := t.Halt(view); h.Kind != "" {
		problems = append(problems, health.FailoverPaused(h.Cause, h.Advice, h.Command).Since(time.UnixMilli(h.SinceMs)))
	}
	waits, _ := observed.LeaseWaits(ctx, view, t.Tracker, m.member.ReplicaCounter(), now) // collectStats reports the error
	for _, w := range waits {
		problems = append(problems, health.FailoverAwaitsLeaseExpiry(w.Node, w.Describe(now)))
	}
	return checkDrains(t, slices.Concat(problems, m.groupProblems(view), m.memory().QuotaProblems(), m.Notices(now)))
}

// addLeaderProblems adds each problem to the details of resp, and to the field in which earlier
// releases of metactl expect it.
func addLeaderProblems(resp *metasrvpb.StatusResponse, problems []health.Problem) {
	resp.Details = health.ToProtos(problems)
	for _, p := range resp.Details {
		switch {
		case p.Severity == metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_NOTICE:
			resp.Notices = append(resp.Notices, p.Text)
		case p.Kind == health.KindLeaseWait:
			resp.LeaseWaits = append(resp.LeaseWaits, p.Description)
		case p.Kind == health.KindGroupUnhealthy:
			resp.GroupProblems = append(resp.GroupProblems, health.GroupProblemText(p))
		case p.Kind != health.KindFailoverPaused:
			resp.Problems = append(resp.Problems, p)
		}
	}
}
