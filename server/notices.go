package server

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
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/member"
)

const (
	// A procedure without progress for standstillLimit is a notice. standstillPeriod is the time
	// between two looks.
	standstillLimit  = 30 * time.Minute
	standstillPeriod = 15 * time.Second
	// The search for risks pauses for riskPeriod, or for riskCost times as long as it took, if that
	// is longer.
	riskPeriod = 15 * time.Second
	riskCost   = 50
)

// notices says what somebody should look at although the cluster works. Only the metasrv leader
// knows it.
func (s *services) notices(now time.Time) (notices []string) {
	if last, overdue := s.backups.Overdue(now); overdue {
		notices = append(notices, health.BackupOld(s.backups.Store.String(), last).String())
	}
	if t := s.member.Term(); t != nil {
		if names := t.Restore.Renamed(s.member.View()); len(names) > 0 {
			notices = append(notices, health.TablesRenamed(names).String())
		}
		if r := s.risks.Load(); r != nil {
			notices = append(notices, riskNotices(r, s.member.View(), now)...)
		}
		nodes, _ := t.Tracker.Nodes(s.member.View(), now) // a damaged record fails each list of nodes
		if store := s.certificates["client"]; store != nil && slices.ContainsFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.State != metasrvpb.NodeState_NODE_STATE_LIVE }) {
			if refusal := store.LastRefusal(); refusal != "" {
				notices = append(notices, health.NodesMayBeRefused(s.member.ID(), refusal).String())
			}
		}
		if nodes = slices.DeleteFunc(nodes, func(n heartbeat.NodeStatus) bool { return n.Implausible == "" }); len(nodes) > 0 {
			notices = append(notices, health.ReportsImplausible(nodes[0].ID, nodes[0].Implausible, len(nodes)-1).String())
		}
		if flapping := t.Scheduler.Flapping(); len(flapping) > 0 {
			notices = append(notices, health.NodesFlap(flapping[0], len(flapping)-1).String())
		}
		if p := s.progress.Load(); p != nil && p.longest.For > standstillLimit {
			notices = append(notices, health.ProcedureStandsStill(p.longest.ProcedureID, p.longest.For).String())
		}
	}
	notices = append(notices, schedulerNotices(s.member.View(), now)...)
	// A backup may be restored in order to look at it, so here missing members are no problem.
	plan := machine.Plan(s.member.View())
	if lost, missing := stillLost(plan, s.member.Members()), s.member.Status().MissingVoters; missing > 0 && len(lost) > 0 && !plan.GetRecovered() {
		notices = append(notices, health.MembersMissing(missing, lost, "restore").String())
	}
	notices = slices.Concat(notices, s.memberSettings().Notices(), restoredTokenNotices(s.member.View()), s.expiryNotices(now))
	told := endingCertificates(s.certificates, s.member.ID(), now)
	for _, m := range s.member.Members() {
		told = append(told, m.Notices...)
	}
	for _, notice := range told {
		if !slices.Contains(notices, notice) { // all members have the same CA
			notices = append(notices, notice)
		}
	}
	return notices
}

// endingCertificates returns a notice for each certificate that a member should renew. stores has
// the certificates by the port that uses them. Ports whose certificates end at the same time share
// a notice.
func endingCertificates(stores map[string]*certs.Store, memberID string, now time.Time) (notices []string) {
	own, cas := map[time.Time][]string{}, map[time.Time][]string{}
	for _, port := range slices.Sorted(maps.Keys(stores)) {
		cert, ca := stores[port].Validity()
		if cert.EndsSoon(now) {
			own[cert.Until] = append(own[cert.Until], port)
		}
		if ca.EndsSoon(now) {
			cas[ca.Until] = append(cas[ca.Until], port)
		}
	}
	for _, end := range slices.SortedFunc(maps.Keys(own), time.Time.Compare) {
		notices = append(notices, health.CertificateEnds(memberID, own[end], end).String())
	}
	for _, end := range slices.SortedFunc(maps.Keys(cas), time.Time.Compare) {
		notices = append(notices, health.CAEnds(cas[end], end).String())
	}
	return notices
}

// progress says how the running procedures get on.
type progress struct {
	running int
	// longest is the longest standstill of one of them.
	longest moves.Standstill
}

// watchProcedures looks regularly for procedures that make no progress, until ctx ends.
func (s *services) watchProcedures(ctx context.Context, t *member.Term) {
	defer s.progress.Store(nil)
	ticker := time.NewTicker(standstillPeriod)
	defer ticker.Stop()
	for {
		if running, longest, err := t.Moves.Standstill(ctx, s.member.View(), time.Now()); err == nil {
			s.progress.Store(&progress{running, longest})
		} else if ctx.Err() == nil {
			s.member.Log().Warn("the progress of procedures can't be read", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// watchRisks looks regularly for risks and violations, until ctx ends.
func (s *services) watchRisks(ctx context.Context, t *member.Term) {
	defer s.risks.Store(nil)
	defer s.violations.Store(nil)
	for pause := riskPeriod; control.Pause(ctx, pause); {
		began := time.Now()
		if risks, err := s.findRisks(ctx, t); err == nil {
			s.risks.Store(&risks)
		} else if ctx.Err() == nil {
			s.member.Log().Warn("the zones of regions and the dropped tables can't be read", "error", err)
		}
		pause = max(riskPeriod, riskCost*time.Since(began))
	}
}

func (s *services) findRisks(ctx context.Context, t *member.Term) (observed.Risks, error) {
	index, err := s.member.ReplicaCounter().Index(ctx)
	if err != nil {
		return observed.Risks{}, err
	}
	nodes, err := t.Tracker.Nodes(index.View, time.Now())
	if err != nil {
		return observed.Risks{}, err
	}
	if err := s.findViolations(ctx, index, nodes); err != nil && ctx.Err() == nil {
		s.member.Log().Warn("the placement of regions can't be checked", "error", err)
	}
	return index.Risks(ctx, nodes)
}

// riskNotices returns the risks as notices, with remedies for the present settings.
func riskNotices(r *observed.Risks, view state.View, now time.Time) (notices []string) {
	if set, err := decision.SettingsOf(view); r.OneZone > 0 && err == nil { // the loops log the error
		c := correctionOf(r.Table, set, now)
		notices = append(notices, health.RegionsInOneZone(r.OneZone, r.Region, r.Zone, r.From, r.To, c).String())
	}
	if r.Undropped > 0 {
		notices = append(notices, health.DropsWait(r.Undropped, r.Node).String())
	}
	return notices
}

// expiryNotices returns a notice for each kind of credential that expires soon at any member.
func (s *services) expiryNotices(now time.Time) (notices []string) {
	all := access.ExpiringSoon(s.gate.CallerCredentials(now), now)
	for _, m := range s.member.Members() {
		all = append(all, m.Report.GetExpiries()...)
	}
	slices.SortStableFunc(all, func(a, b *peerpb.Expiry) int { return cmp.Compare(a.GetExpiresMs(), b.GetExpiresMs()) })
	for _, kind := range health.CredentialKinds() {
		var e health.Expiry
		for _, c := range all {
			switch {
			case c.GetKind() != kind:
			case e.Kind == "":
				e = health.Expiry{Kind: kind, Name: c.GetName(), At: time.UnixMilli(c.GetExpiresMs()), Role: auth.NameOf(c.GetRole()), Node: c.GetNodeId()}
				e.TTL = time.Duration(c.GetTtlMs()) * time.Millisecond
			case c.GetName() != e.Name && !slices.Contains(e.Others, c.GetName()):
				e.Others = append(e.Others, c.GetName())
			}
		}
		if e.Kind != "" {
			notices = append(notices, health.CredentialExpires(e, now).String())
		}
	}
	return notices
}
