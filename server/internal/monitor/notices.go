package monitor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/procedure"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// Notices returns warnings that don't affect the health status. The list is complete only on the
// metasrv leader.
func (m *Monitor) Notices(now time.Time) (notices []health.Problem) {
	if last, overdue := m.Backups.Overdue(now); overdue {
		notices = append(notices, health.BackupOverdue(m.Backups.Store.String(), last))
	}
	if t := m.member.Term(); t != nil {
		if m.member.Status().Rehearsal {
			notices = append(notices, health.Rehearsal())
		} else {
			notices = append(notices, tableBackupNotices(m.member.View(), now)...)
		}
		if names := t.Restore.RenamedTableNames(m.member.View()); len(names) > 0 {
			notices = append(notices, health.TablesRenamed(names))
		}
		if waits := t.Restore.UnlistedStores(); len(waits) > 0 {
			notices = append(notices, health.StoreNotListed(slices.Min(waits)))
		}
		notices = append(notices, limitNotices(t.Limits.Tables(now))...)
		if tables, example := t.Purger.Blocked(); tables > 0 {
			notices = append(notices, health.PurgesBlocked(tables, example))
		}
		if r := m.risks.Load(); r != nil {
			notices = append(notices, riskNotices(r, m.member.View(), now)...)
		}
		nodes, _ := t.Tracker.Nodes(m.member.View(), now) // ignore the error, which ListNodes reports
		if store := m.Certificates["client"]; store != nil && slices.ContainsFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.State != metasrvpb.NodeState_NODE_STATE_LIVE }) {
			if refusal := store.LastRejection(); refusal != "" {
				notices = append(notices, health.NodeTLSFailures(m.member.ID(), refusal))
			}
		}
		notices = slices.Concat(notices, rollbackNotices(nodes), servingNotices(t.Tracker.Suspects(), now), zoneNotices(m.member.View(), nodes))
		notices = slices.Concat(notices, blockedNotices(m.member.View(), t.Tracker), copyNotices(m.member.View(), t.Tracker))
		notices = append(notices, dataVersionNotices(nodes)...)
		notices = append(notices, refusedSenderNotices(t.Tracker.Suspects().RefusedSenders(now), m.member.Status().Incarnation)...)
		if nodes = slices.DeleteFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.Implausible == "" }); len(nodes) > 0 {
			notices = append(notices, health.ImplausibleNodeStats(nodes[0].ID, nodes[0].Implausible, len(nodes)-1))
		}
		if pace := t.Tracker.Pace(); pace.LeaderChangeTime > 0 {
			notices = append(notices, health.LeaseTooShortForLeaderChange(pace.LeaderChangeTime, t.Settings().Lease, t.Tracker.Config().Lease, pace.Interval))
		}
		notices = append(notices, t.Scheduler.OverloadNotices()...)
		if flapping := t.Scheduler.FlappingNodes(); len(flapping) > 0 {
			notices = append(notices, health.NodesFlapping(flapping[0], len(flapping)-1))
		}
		if p := m.Progress.Load(); p != nil && p.LongestStall.For > procedureStallThreshold {
			notices = append(notices, health.ProcedureStalled(p.LongestStall.ProcedureID, p.LongestStall.For).Since(p.stalledSince))
		}
	}
	notices = slices.Concat(notices, m.schedulerNotices(now), switchNotices(m.member.View()), member.RenameNotices(m.member.View(), 0))
	plan := machine.MemberPlan(m.member.View())
	if lost, missing := missingMemberIDs(plan, m.member.Members()), m.member.Status().MissingVoters; missing > 0 && len(lost) > 0 && !plan.GetRecovered() {
		notices = append(notices, health.MembersMissing(missing, lost, false, m.AdmitsMembers))
	}
	notices = slices.Concat(notices, m.memberSecuritySettings().Notices(), restoredTokenNotices(m.member.View()),
		retentionNotices(m.member.View()), m.expiryNotices(now))
	_, reported := m.ownProblems(m.member.Status(), now)
	for _, other := range m.member.Members() {
		reported = append(reported, health.ReportedNotices(other.Report.GetNotices(), other.Notices)...)
	}
	for _, notice := range reported {
		if !slices.Contains(health.Texts(notices), notice.String()) { // members share a CA, so they report duplicates
			notices = append(notices, notice)
		}
	}
	return notices
}

// switchNotices names the running repartitions with a seal that has ended without a switch.
func switchNotices(v state.View) (notices []health.Problem) {
	for r, err := range procedure.Running(v) { // ListProcedures reports errors
		if err == nil && r.GetAttempts() > 0 && (r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY || r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL) {
			notices = append(notices, health.SwitchRetried(r.Id, procedure.Describe(r.Spec), r.Error))
		}
	}
	return notices
}

// LocalNotices returns the texts of the warnings that this member reports to the metasrv leader.
func (m *Monitor) LocalNotices(now time.Time) []string { return health.Texts(m.localNotices(now)) }

func (m *Monitor) localNotices(now time.Time) []health.Problem {
	notices := CertificateNotices(m.Certificates, m.member.ID(), now)
	if !m.serving.Load() {
		return notices
	}
	if m.RebuildsAtStart && m.member.Status().ClusterID != 0 {
		notices = append(notices, health.RebuildStillSet(m.member.ID()))
	}
	if leader, reason := m.CheckForwarding(); leader != nil {
		notices = append(notices, health.ForwardingFails(m.member.ID(), leader.GetId(), leader.GetGrpcAddr(), reason))
	}
	return notices
}

// CertificateNotices returns a warning for each member or CA certificate that expires soon. stores
// is keyed by port name. Certificates with the same expiry time share one warning.
func CertificateNotices(stores map[string]*certs.Store, memberID string, now time.Time) (notices []health.Problem) {
	own, cas := map[time.Time][]string{}, map[time.Time][]string{}
	for _, port := range slices.Sorted(maps.Keys(stores)) {
		cert, ca := stores[port].Validity()
		if cert.ExpiresSoon(now) {
			own[cert.Until] = append(own[cert.Until], port)
		}
		if ca.ExpiresSoon(now) {
			cas[ca.Until] = append(cas[ca.Until], port)
		}
	}
	for _, end := range slices.SortedFunc(maps.Keys(own), time.Time.Compare) {
		notices = append(notices, health.CertificateExpires(memberID, own[end], end))
	}
	for _, end := range slices.SortedFunc(maps.Keys(cas), time.Time.Compare) {
		notices = append(notices, health.CAExpires(cas[end], end))
	}
	return notices
}

// riskNotices formats r as warnings. The suggested remedies depend on the scheduler settings.
func riskNotices(r *observed.Risks, view state.View, now time.Time) (notices []health.Problem) {
	if set, err := decision.SettingsOf(view); r.OneZone > 0 && err == nil { // the scheduler loops log the error
		c := tablePlacementFixMode(r.Table, set, now)
		notices = append(notices, health.RegionsInOneZone(r.OneZone, r.Region, r.Zone, r.From, r.To, c))
	}
	if m := r.MinInSync; m.Blocked > 0 {
		notices = append(notices, health.MinInSyncNotApplied(m.Blocked, m.Default, m.BlockedTable, m.Reason))
	}
	if m := r.MinInSync; m.Tight > 0 {
		notices = append(notices, health.NoSpareReplica(m.Tight, m.Default, m.TightTable))
	}
	if r.DiskFails {
		notices = append(notices, health.TableDropsAwaitDisk(r.Undropped, r.Node))
	} else if r.Undropped > 0 {
		notices = append(notices, health.TableDropsBlocked(r.Undropped, r.Node))
	}
	return notices
}

// expiryNotices warns about client credentials that expire soon, across all members. It returns one
// warning per credential kind.
func (m *Monitor) expiryNotices(now time.Time) (notices []health.Problem) {
	all := access.ExpiringSoon(m.Authorizer.CallerCredentials(now), now)
	for _, other := range m.member.Members() {
		all = append(all, other.Report.GetExpiries()...)
	}
	slices.SortStableFunc(all, func(a, b *peerpb.Expiry) int { return cmp.Compare(a.GetExpiresMs(), b.GetExpiresMs()) })
	for _, kind := range health.CredentialKinds() {
		var e health.CredentialExpiry
		for _, c := range all {
			switch {
			case c.GetKind() != kind:
			case e.Kind == "":
				e = health.CredentialExpiry{Kind: kind, Name: c.GetName(), At: time.UnixMilli(c.GetExpiresMs()), Role: auth.NameOf(c.GetRole()), Node: c.GetNodeId()}
				e.TTL = time.Duration(c.GetTtlMs()) * time.Millisecond
			case c.GetName() != e.Name && !slices.Contains(e.Others, c.GetName()):
				e.Others = append(e.Others, c.GetName())
			}
		}
		if e.Kind != "" {
			notices = append(notices, health.CredentialExpires(e, now))
		}
	}
	return notices
}

// RestoredTokenNotices returns a warning if v contains tokens from a backup that no admin has
// confirmed.
func RestoredTokenNotices(v state.View) []string { return health.Texts(restoredTokenNotices(v)) }

func restoredTokenNotices(v state.View) []health.Problem {
	//purity:allow a restore only prints these notices, and stores nothing of them
	if callers := auth.UnconfirmedTokenOwners(v, time.Now().UnixMilli()); len(callers) > 0 {
		return []health.Problem{health.RestoredTokensUnconfirmed(seq.Map(callers, auth.Caller.String))}
	}
	return nil
}

// memberSecuritySettings returns the reported security settings by member id. Only the metasrv
// leader has the reports of other members.
func (m *Monitor) memberSecuritySettings() health.MemberSettings {
	all := health.MemberSettings{m.member.ID(): m.Settings()}
	for _, other := range m.member.Members() {
		if set := other.Report.GetSecurity(); set != nil {
			all[other.Record.GetId()] = set
		}
	}
	return all
}
