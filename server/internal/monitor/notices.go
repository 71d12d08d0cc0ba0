package monitor

import (
	"cmp"
	"context"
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
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// Notices returns warnings that don't affect the health status. The list is complete only on the
// metasrv leader.
func (m *Monitor) Notices(now time.Time) []health.Problem {
	s := m.readStatus(now)
	m.readCluster(context.Background(), s, m.member.Term())
	_, own := m.ownProblems(s)
	return allNotices(s, own)
}

func backupNotices(s *snapshot) (notices []health.Problem) {
	if s.isBackupOverdue {
		notices = append(notices, health.BackupOverdue(s.backupStore, s.lastBackup))
	}
	if s.leads && s.status.Rehearsal {
		notices = append(notices, health.Rehearsal())
	} else if s.leads {
		notices = append(notices, tableBackupNotices(s.view, s.now)...)
	}
	return notices
}

func restoreNotices(s *snapshot) (notices []health.Problem) {
	if len(s.renamedTables) > 0 {
		notices = append(notices, health.TablesRenamed(s.renamedTables))
	}
	if len(s.unlistedStores) > 0 {
		notices = append(notices, health.StoreNotListed(slices.Min(s.unlistedStores)))
	}
	return notices
}

func purgeNotices(s *snapshot) []health.Problem {
	if s.blockedPurges == 0 {
		return nil
	}
	return []health.Problem{health.PurgesBlocked(s.blockedPurges, s.purgeError)}
}

func nodeTLSNotices(s *snapshot) []health.Problem {
	isSilent := func(n heartbeat.NodeStatus) bool {
		return n.State != metasrvpb.NodeState_NODE_STATE_LIVE && !n.HasLeft()
	}
	if s.tlsRejection == "" || !slices.ContainsFunc(s.nodes, isSilent) {
		return nil
	}
	return []health.Problem{health.NodeTLSFailures(s.id, s.tlsRejection)}
}

// loadNotices finds load that metasrv can't measure, keep up with, or move.
func loadNotices(s *snapshot) (notices []health.Problem) {
	if nodes := s.nodesWhere(func(n heartbeat.NodeStatus) bool { return n.Implausible != "" }); len(nodes) > 0 {
		notices = append(notices, health.ImplausibleNodeStats(nodes[0].ID, nodes[0].Implausible, len(nodes)-1))
	}
	if s.pace.LeaderChangeTime > 0 {
		notices = append(notices, health.LeaseTooShortForLeaderChange(s.pace.LeaderChangeTime, s.settings.Lease, s.grantedLease, s.pace.Interval))
	}
	notices = append(notices, s.overloads...)
	if len(s.flappingNodes) > 0 {
		notices = append(notices, health.NodesFlapping(s.flappingNodes[0], len(s.flappingNodes)-1))
	}
	if p := s.progress; p != nil && p.LongestStall.Cause != "" {
		notices = append(notices, health.RegionCannotMove(p.LongestStall.ProcedureID, p.LongestStall.Cause))
	} else if p != nil && p.LongestStall.For > procedureStallThreshold {
		notices = append(notices, health.ProcedureStalled(p.LongestStall.ProcedureID, p.LongestStall.For).Since(p.stalledSince))
	}
	return notices
}

// tableChangeNotices names the running repartitions with a seal that has ended without a switch,
// and the settings that renamed tables have left behind.
func tableChangeNotices(s *snapshot) (notices []health.Problem) {
	for r, err := range procedure.Running(s.view) { // ListProcedures reports errors
		if err == nil && r.GetAttempts() > 0 && (r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY || r.Step == metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL) {
			notices = append(notices, health.SwitchRetried(r.Id, procedure.Describe(r.Spec), r.Error))
		}
	}
	return append(notices, member.RenameNotices(s.view, 0)...)
}

func membershipNotices(s *snapshot) []health.Problem {
	plan := machine.MemberPlan(s.view)
	if lost := missingMemberIDs(plan, s.members); s.status.MissingVoters > 0 && len(lost) > 0 && !plan.GetRecovered() {
		return []health.Problem{health.MembersMissing(s.status.MissingVoters, lost, false, s.admitsMembers)}
	}
	voters := 0
	for _, m := range s.members {
		if m.Voter {
			voters++
		}
	}
	if s.expectedMembers != 0 && voters != s.expectedMembers && s.status.MissingVoters == 0 {
		return []health.Problem{health.VotersUnexpected(voters, s.expectedMembers)}
	}
	return nil
}

// flagNotices compares the flags that all members must share.
func flagNotices(s *snapshot) []health.Problem {
	all := health.MemberFlags{s.id: s.sharedFlags}
	for _, other := range s.members {
		if flags := other.Report.GetSharedFlags(); len(flags) > 0 {
			all[other.Record.GetId()] = flags
		}
	}
	if len(all.Differences()) == 0 {
		return nil
	}
	return []health.Problem{health.FlagsDiffer(all)}
}

func securityNotices(s *snapshot) []health.Problem {
	return append(s.security.Notices(), restoredTokenNotices(s.view, s.now)...)
}

// LocalNotices returns the texts of the warnings that this member reports to the metasrv leader.
func (m *Monitor) LocalNotices(now time.Time) []string {
	return health.Texts(detect(m.readSetup(now), setupDetectors))
}

func setupNotices(s *snapshot) (notices []health.Problem) {
	if s.rebuildsAtStart {
		notices = append(notices, health.RebuildStillSet(s.id))
	}
	if leader := s.unreachableLeader; leader != nil {
		notices = append(notices, health.ForwardingFails(s.id, leader.GetId(), leader.GetGrpcAddr(), s.forwardingError))
	}
	return notices
}

type certificateValidity struct{ cert, ca certs.Validity }

func readValidities(stores map[string]*certs.Store) map[string]certificateValidity {
	byPort := map[string]certificateValidity{}
	for port, store := range stores {
		cert, ca := store.Validity()
		byPort[port] = certificateValidity{cert, ca}
	}
	return byPort
}

// certificateNotices returns a warning for each member or CA certificate that expires soon.
// Certificates with the same expiry time share one warning.
func certificateNotices(s *snapshot) (notices []health.Problem) {
	own, cas := map[time.Time][]string{}, map[time.Time][]string{}
	for _, port := range slices.Sorted(maps.Keys(s.certificates)) {
		cert, ca := s.certificates[port].cert, s.certificates[port].ca
		if cert.ExpiresSoon(s.now) {
			own[cert.Until] = append(own[cert.Until], port)
		}
		if ca.ExpiresSoon(s.now) {
			cas[ca.Until] = append(cas[ca.Until], port)
		}
	}
	for _, end := range slices.SortedFunc(maps.Keys(own), time.Time.Compare) {
		notices = append(notices, health.CertificateExpires(s.id, own[end], end))
	}
	for _, end := range slices.SortedFunc(maps.Keys(cas), time.Time.Compare) {
		notices = append(notices, health.CAExpires(cas[end], end))
	}
	return notices
}

// riskNotices formats the risks as warnings. The remedies depend on the scheduler settings.
func riskNotices(s *snapshot) (notices []health.Problem) {
	r := s.risks
	if r == nil {
		return nil
	}
	if r.OneZone > 0 && s.scheduler != nil {
		c := tablePlacementFixMode(r.Table, *s.scheduler, s.now)
		notices = append(notices, health.RegionsInOneZone(r.OneZone, r.Region, r.Zone, r.From, r.To, c))
	}
	if h := r.OneHost; h.Count > 0 && s.scheduler != nil {
		c := tablePlacementFixMode(h.Table, *s.scheduler, s.now)
		notices = append(notices, health.RegionsOnOneHost(h.Count, h.Region, h.Domain, h.From, h.To, c))
	}
	if m := r.MinInSync; m.Blocked > 0 {
		notices = append(notices, health.MinInSyncNotApplied(m.Blocked, m.Default, m.BlockedTable, m.Reason))
	}
	if m := r.MinInSync; m.Tight > 0 {
		notices = append(notices, health.NoSpareReplica(m.Tight, m.Default, m.TightTable))
	}
	if r.Short != nil {
		notices = append(notices, health.TablesShortOfReplicas(r.Short.Count, r.Short.Names, r.Short.Replicas))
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
func expiryNotices(s *snapshot) (notices []health.Problem) {
	all := slices.Clone(s.expiries)
	for _, other := range s.members {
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
			notices = append(notices, health.CredentialExpires(e, s.now))
		}
	}
	return notices
}

// RestoredTokenNotices returns a warning if v contains tokens from a backup that no admin has
// confirmed.
func RestoredTokenNotices(v state.View) []string {
	//purity:allow a restore only prints these notices, and stores nothing of them
	return health.Texts(restoredTokenNotices(v, time.Now()))
}

func restoredTokenNotices(v state.View, now time.Time) []health.Problem {
	if callers := auth.UnconfirmedTokenOwners(v, now.UnixMilli()); len(callers) > 0 {
		return []health.Problem{health.RestoredTokensUnconfirmed(seq.Map(callers, auth.Caller.String))}
	}
	return nil
}

// memberSecuritySettings returns the reported security settings by member id. Only the metasrv
// leader has the reports of other members.
func (m *Monitor) memberSecuritySettings(members []raftfsm.Member) health.MemberSettings {
	all := health.MemberSettings{m.member.ID(): m.Settings()}
	for _, other := range members {
		if set := other.Report.GetSecurity(); set != nil {
			all[other.Record.GetId()] = set
		}
	}
	return all
}
