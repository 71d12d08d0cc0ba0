package health

import (
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Members of releases up to 04c172bf send some facts only as text. This file has all code that
// reads such texts.

// JoinWaitOf returns what the member with the status s waits for.
func JoinWaitOf(s *metasrvpb.StatusResponse) JoinWait {
	const beforeCommand = ". Run: " // waits_for repeats the command for earlier releases of metactl
	if w := s.GetJoinWait(); w != nil {
		return JoinWait{strings.TrimSuffix(s.GetWaitsFor(), beforeCommand+w.GetCommand()), w.GetCommand(), w.GetMemberSilent()}
	}
	reason, command, _ := strings.Cut(s.GetWaitsFor(), beforeCommand)
	return JoinWait{reason, command, strings.Contains(reason, "does not answer")}
}

// fullDisksOf returns the ids of the members whose full disks s reports.
func fullDisksOf(s *metasrvpb.StatusResponse, members []Member) (ids []string) {
	if len(s.GetFullDiskMemberIds()) > 0 {
		return s.GetFullDiskMemberIds()
	}
	for _, m := range members {
		if strings.Contains(s.GetDiskFull(), "the disk of member "+m.ID+" is full") {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// detailsOf returns the details of s. For an earlier release, it converts the text fields.
func detailsOf(s *metasrvpb.StatusResponse) (problems []Problem) {
	if len(s.GetDetails()) > 0 {
		return FromProtos(s.GetDetails())
	}
	if reason := s.GetFailoverPaused(); reason != "" {
		problems = append(problems, Problem{kind: KindFailoverPaused, severity: severityDegraded, text: msgFailoverPaused + reason})
	}
	for _, wait := range s.GetLeaseWaits() {
		problems = append(problems, FailoverAwaitsLeaseExpiry(0, wait))
	}
	for _, group := range s.GetGroupProblems() {
		p := GroupUnhealthy("", group, "", "")
		p.outage = strings.Contains(group, "can't be written")
		problems = append(problems, p)
	}
	for i := range problems {
		problems[i].subjects = nil // only the texts name them
	}
	return append(problems, ReportedNotices(nil, s.GetNotices())...)
}

// ReportedNotices returns the notices of a member. It uses texts only if details is empty.
func ReportedNotices(details []*metasrvpb.Problem, texts []string) (notices []Problem) {
	if len(details) > 0 {
		return FromProtos(details)
	}
	for _, text := range texts {
		notices = append(notices, Problem{kind: "unknown", severity: severityNotice, instance: text, text: text})
	}
	return notices
}
