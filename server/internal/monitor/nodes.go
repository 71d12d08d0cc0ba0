package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// servingProblems returns one problem for each cause that keeps running datanodes from serving, and
// one for the failing requests of frontends.
func servingProblems(s *snapshot) (problems []health.Problem) {
	byCause := map[nodehealth.Cause][]nodehealth.Finding{}
	for _, f := range s.verdict.Findings {
		if isExplainedByStore(s, f) || f.IsQuery() {
			continue
		}
		if node, err := heartbeat.Node(s.view, f.Node); err == nil && node.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED && f.Cause != nodehealth.Flapping {
			byCause[f.Cause] = append(byCause[f.Cause], f)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		first := byCause[cause][0]
		problems = append(problems, health.CannotServe(first, byCause[cause][1:], isLastCopy(s, first.Party)))
	}
	problems = append(problems, blockingQueries(s, true)...)
	zoneProblems, _ := health.SplitNotices(zoneLinkFindings(s))
	problems = append(problems, zoneProblems...)
	failing := maps.Clone(s.failingRegions)
	maps.DeleteFunc(failing, func(_ metasrv.RegionID, r nodehealth.FailingRegion) bool { return s.verdict.IsAtFailedZoneLink(r.Node) })
	if len(failing) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(failing)))
		problems = append(problems, health.RequestsFail(uint64(len(failing)), failing[first]))
	}
	return problems
}

// blockingQueries returns one finding for the region leaders whose writes wait behind queries, or
// else for such followers.
func blockingQueries(s *snapshot, leads bool) []health.Problem {
	var found []nodehealth.Finding
	for _, f := range s.verdict.Findings {
		if !f.IsQuery() {
			continue
		}
		region, _ := observed.New(s.view, nil, nil, s.now).Region(f.Region) // nil after a drop
		if isLeader := observed.LeaderNode(region) == f.Node; isLeader == leads {
			found = append(found, f)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return []health.Problem{health.QueryBlocksWrites(uint64(len(found)), found[0], leads, s.halt.Kind != "")}
}

// zoneLinkFindings returns a notice or a problem for each failed link between two zones.
func zoneLinkFindings(s *snapshot) (findings []health.Problem) {
	for _, l := range s.verdict.FailedZoneLinks {
		var failing uint64
		for _, r := range s.failingRegions {
			if s.verdict.IsAtEndOf(l, r.Node) {
				failing++
			}
		}
		findings = append(findings, health.ZoneLinkFails(l, failing, s.halt.Kind != ""))
	}
	return findings
}

// isLastCopy reports whether p is a replica without an in-sync peer.
func isLastCopy(s *snapshot, p nodehealth.Party) bool {
	region, _ := observed.New(s.view, nil, nil, s.now).Region(p.Region) // nil for a whole node
	isPeer := func(r *storagepb.ReplicaRecord) bool { return r.GetInSync() && r.GetReplicaId() != uint64(p.Replica) }
	return region != nil && !slices.ContainsFunc(region.GetReplicas(), isPeer)
}

// servingNotices returns the findings that have no faulty datanode.
func servingNotices(s *snapshot) (notices []health.Problem) {
	if len(s.crashingRequests) > 0 {
		notices = append(notices, health.RequestCrashesNodes(s.crashingRequests))
	}
	if links := s.verdict.FailedLinks; len(links) > 0 {
		notices = append(notices, health.LinksFail(links))
	}
	notices = append(notices, blockingQueries(s, false)...)
	_, zoneLinkNotices := health.SplitNotices(zoneLinkFindings(s))
	return append(notices, zoneLinkNotices...)
}

// flapNotices returns one notice for the flapping datanodes, and one for the other flapping links.
// Drained datanodes don't count, and a datanode that is down has its own problem.
func flapNotices(s *snapshot) (notices []health.Problem) {
	var all []health.Datanode
	var findings []nodehealth.Finding
	var left time.Duration
	for _, n := range s.nodes {
		if n.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			continue
		}
		all = append(all, health.Datanode{ID: n.ID, Addr: n.Record.GetPeer().GetAddr(), Zone: n.Record.GetInfo().GetLabels()["zone"]})
		if isFlapping(n) {
			findings = append(findings, n.Fault)
			left = max(left, s.verdict.FlapsUntil(n.ID).Sub(s.now))
		}
	}
	if len(findings) > 0 {
		notices = append(notices, health.OnProbation(findings, all, left))
	}
	if links := s.verdict.FlappingLinks; len(links) > 0 {
		notices = append(notices, health.LinksFlap(links))
	}
	return notices
}

// maxClockOffset is how far the clock of a datanode that expires rows may differ unreported.
const maxClockOffset = 5 * time.Minute

// deletionProblems returns one problem for each kind of trouble that datanodes have with deleting.
func deletionProblems(s *snapshot) (problems []health.Problem) {
	byKind := map[string][]health.Problem{}
	add := func(p health.Problem) { byKind[p.Kind()] = append(byKind[p.Kind()], p) }
	for _, n := range s.nodes {
		if c := s.keptCopies[n.ID]; c.Region != 0 && router.IsNewerThanRestore(s.view, c.Report) {
			add(health.NewerThanRestore(n.ID, c.Region))
		} else if c.Region != 0 {
			add(health.LastCopyKept(n.ID, c.Region, c.Successor))
		}
		if n.State == metasrvpb.NodeState_NODE_STATE_DOWN {
			continue
		}
		if n.Stat.GetDiskFull() && n.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			add(health.NodeDiskFull(n.ID))
		}
		if n.ClockOffset.Abs() > maxClockOffset && slices.Contains(n.Record.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_TTL) {
			add(health.ClockOffset(n.ID, n.ClockOffset))
		}
		if reason := n.Stat.GetExpiryError(); reason != "" {
			add(health.ExpiryFails(n.ID, reason))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		problems = append(problems, byKind[kind][0].OnMoreNodes(len(byKind[kind])-1))
	}
	return problems
}

// rollbackNotices returns a notice if datanodes have rollback folders.
func rollbackNotices(s *snapshot) []health.Problem {
	var ids []string
	var total uint64
	for _, n := range s.nodes {
		if folders := n.Stat.GetRollbacks(); folders > 0 {
			ids, total = append(ids, n.ID.String()), total+uint64(folders)
		}
	}
	if total == 0 {
		return nil
	}
	return []health.Problem{health.RollbackFoldersExist(ids, total)}
}

// dataVersionNotices returns one notice if any live datanode lacks the data version of its cohort.
// Drained nodes don't count, because they get no replicas anyway.
func dataVersionNotices(s *snapshot) []health.Problem {
	lacking := s.nodesWhere(func(n heartbeat.NodeStatus) bool {
		return n.LacksDataVersion && n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
	})
	if len(lacking) == 0 {
		return nil
	}
	first := lacking[0]
	cohort := heartbeat.CohortOf(first.Record.GetInfo())
	var build string
	if i := slices.IndexFunc(s.nodes, func(n heartbeat.NodeStatus) bool {
		info := n.Record.GetInfo()
		isOtherBuild := info.GetBuild() != "" && info.GetBuild() != first.Record.GetInfo().GetBuild()
		return n.DataVersions.Contains(first.CohortVersion) && isOtherBuild && heartbeat.CohortOf(info) == cohort
	}); i >= 0 {
		build = s.nodes[i].Record.GetInfo().GetBuild()
	}
	return []health.Problem{health.NodeLacksDataVersion(first.ID, first.DataVersions, first.CohortVersion, build, len(lacking)-1)}
}

// refusedSenderNotices returns a notice if datanodes refuse senders of another incarnation than
// this one. After a real restore, the first report of a datanode may still name its senders.
func refusedSenderNotices(s *snapshot) []health.Problem {
	nodes := map[metasrv.NodeID]bool{}
	senders := map[string]bool{}
	for node, stamps := range s.refusedSenders {
		for _, stamp := range stamps {
			if stamp.GetIncarnation() == 0 || stamp.GetIncarnation() != s.status.Incarnation {
				nodes[node] = true
				senders[stamp.GetSender()] = true
			}
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	delete(senders, "")
	return []health.Problem{health.OtherIncarnationCalls(slices.Sorted(maps.Keys(nodes)), slices.Sorted(maps.Keys(senders)))}
}
