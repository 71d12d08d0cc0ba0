package console

import (
	"cmp"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// State returns the health of the cluster as a word. An outage of tables is worse than "degraded".
func (o overviewPage) State() string {
	h := o.Health.Data
	earlierRelease := len(h.GetDetails()) == 0
	if h.GetState() == "degraded" && (h.GetOutage() || earlierRelease && h.GetStats().GetUnservedRegions() > 0) {
		return "outage"
	}
	return cmp.Or(h.GetState(), "unknown")
}

// OutageExtent says how much of the database an outage affects.
func (o overviewPage) OutageExtent() string {
	s := o.Health.Data.GetStats()
	if n := s.GetUnservedRegions() + s.GetReadOnlyRegions(); n > 0 {
		return formatCount(n) + " of " + plural(int(s.GetRegions()), "region")
	}
	return "some tables"
}

// Label returns "cause" for the fault of a disk or a datanode, and otherwise "outage" or "problem".
func (p problem) Label() string {
	switch p.GetKind() {
	case "storage_fails", "storage_hangs", "storage_slow", "node_disk_full", "member_disk_full", "node_crash_loop", "node_unreachable", "node_cut_off":
		return "cause"
	}
	if p.GetOutage() {
		return "outage"
	}
	return "problem"
}

// causesFirst moves the problems that cause others to the front.
func causesFirst(problems []problem) (sorted []problem) {
	var others []problem
	for _, p := range problems {
		if p.Label() == "cause" {
			sorted = append(sorted, p)
		} else {
			others = append(others, p)
		}
	}
	return append(sorted, others...)
}

// addCauses adds the silent datanodes and members. Causes without an effect are notices.
func (o *overviewPage) addCauses() {
	causes, harmless := splitProblems(o.Health.Data.GetCauses(), nil, nil)
	if len(o.Problems) == 0 {
		causes, harmless = nil, append(causes, harmless...)
	}
	o.Causes, o.Notices = causes, append(harmless, o.Notices...)
}

// Contact says whether a member responds to the member that serves the page, which has no contact
// with a metasrv leader. It returns "responds", "silent" or "unknown".
func (o overviewPage) Contact(id string) string {
	i := slices.IndexFunc(o.Causes, func(p problem) bool { return p.GetKind() == "silent_members" })
	switch {
	case id == o.Caller.GetHeader().GetMember():
		return "responds"
	case i < 0:
		return "unknown"
	case slices.ContainsFunc(o.Causes[i].GetSubjects(), func(s *metasrvpb.ProblemSubject) bool { return s.GetId() == id }):
		return "silent"
	}
	return "responds"
}
