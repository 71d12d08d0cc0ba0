package monitor

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// Status returns the status of this member. On the metasrv leader, it includes the problems of the
// cluster.
func (m *Monitor) Status(ctx context.Context) *metasrvpb.StatusResponse {
	resp, _ := m.status(ctx)
	return resp
}

// status is like Status, and also returns the snapshot that the response is based on.
func (m *Monitor) status(ctx context.Context) (*metasrvpb.StatusResponse, *snapshot) {
	leaderReady := m.member.RequireLeader() == nil // first, so that the leader's view is complete
	s := m.readStatus(time.Now())
	status, pods := s.status, s.pods()
	resp := &metasrvpb.StatusResponse{
		Header:         &metasrvpb.ResponseHeader{ClusterId: status.ClusterID, Revision: status.Revision},
		Member:         &metasrvpb.Member{Id: m.member.ID()},
		Leader:         m.member.LeaderInfo(),
		Term:           status.Term,
		AppliedIndex:   status.AppliedIndex,
		FlushedIndex:   status.FlushedIndex,
		ImageBytes:     status.ImageBytes,
		UptimeMs:       uint64(time.Since(m.startedAt).Milliseconds()),
		LeaderReady:    leaderReady,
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
	problems, notices := m.ownProblems(s)
	resp.Problems = health.ToProtos(pods.Adapt(problems))
	var details []health.Problem
	if t := m.member.Term(); t != nil && resp.LeaderReady {
		m.readCluster(ctx, s, t)
		resp.FailoverPaused, resp.OrphanedTables = s.halt.Reason, t.Restore.OrphanedTableCount()
		found := checkMoves(t, s.nodes, leaderProblems(s, notices))
		addLeaderProblems(resp, m.starts.leader.Update(pods.Adapt(found), s.now))
		details = s.leaderCluster(resp).Problems()
	} else {
		m.starts.leader.Update(nil, s.now)
		resp.Notices = health.Texts(notices)
		details = append(s.followerCluster(resp).Problems(), notices...)
	}
	if status.ClaimedBy != "" {
		details = append(details, health.ClaimedByOtherCluster(m.member.ID(), status.ClaimedBy))
	}
	for i, p := range details {
		if p.Kind() == health.KindQuarantined {
			details[i] = p.Since(time.UnixMilli(machine.QuarantineRecord(s.view).GetSinceMs()))
		}
	}
	resp.Details = health.ToProtos(m.starts.details.Update(pods.Adapt(details), s.now))
	return resp, s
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
