package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/internal/health"
)

// A detector finds problems in a snapshot. It reads no clock, takes no lock, and changes nothing.
type detector func(*snapshot) []health.Problem

// The status has the problems in the order of these lists.
var (
	// setupDetectors and memberDetectors run on each member, which reports the results to the
	// metasrv leader.
	setupDetectors  = []detector{certificateNotices, setupNotices}
	memberDetectors = slices.Concat([]detector{identityProblems, stallProblems, tlsProblems, clientProblems}, setupDetectors, []detector{memoryProblems})

	// problemDetectors and noticeDetectors run on the metasrv leader.
	problemDetectors = []detector{
		reportedProblems, membershipProblems,
		takeoverProblems, sharedAddressProblems, storeProblems, servingProblems, damageProblems, blockedProblems, schemaProblems, deletionProblems,
		foreignNodeProblems, protocolProblems, paceProblems, violationProblems,
		failoverProblems, quotaProblems,
	}
	noticeDetectors = []detector{
		backupNotices, restoreNotices, limitNotices, purgeNotices, riskNotices,
		nodeTLSNotices, rollbackNotices, servingNotices, zoneNotices, misspeltZoneNotices,
		blockedNotices, copyNotices, dataVersionNotices, refusedSenderNotices, refusalNotices,
		flapNotices, loadNotices, schedulerNotices, tableChangeNotices,
		linkNotices, membershipNotices, stopNotices, flagNotices, securityNotices, retentionNotices, expiryNotices,
	}
)

// detect returns the results of the detectors in their order.
func detect(s *snapshot, detectors []detector) (problems []health.Problem) {
	for _, d := range detectors {
		problems = append(problems, d(s)...)
	}
	return problems
}

// leaderProblems returns the problems and the notices that the metasrv leader adds to its status.
func leaderProblems(s *snapshot, ownNotices []health.Problem) []health.Problem {
	return slices.Concat(detect(s, problemDetectors), allNotices(s, ownNotices), drainNotices(s))
}

// allNotices returns the notices of the cluster, then this member's own notices, and then the
// notices that other members have reported.
func allNotices(s *snapshot, own []health.Problem) []health.Problem {
	notices := detect(s, noticeDetectors)
	reported := slices.Clone(own)
	for _, other := range s.members {
		reported = append(reported, health.ReportedNotices(other.Report.GetNotices(), other.Notices)...)
	}
	for _, notice := range reported {
		if !slices.Contains(health.Texts(notices), notice.String()) { // members share a CA, so they report duplicates
			notices = append(notices, notice)
		}
	}
	return notices
}
