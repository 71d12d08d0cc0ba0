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

// OutageExtent says how much of the database an outage affects. It counts tables, because the
// counts of regions include dropped tables that are retained.
func (o overviewPage) OutageExtent() string {
	s := o.Health.Data.GetStats()
	named, largest, sum := map[string]bool{}, uint64(0), uint64(0)
	complete := true
	for _, r := range []*metasrvpb.RegionRemedy{s.GetLostRemedy(), s.GetUnservedRemedy(), s.GetReadOnlyRemedy()} {
		names, total := r.GetTables().GetNames(), r.GetTables().GetTotal()
		for _, name := range names {
			named[name] = true
		}
		largest, sum, complete = max(largest, total), sum+total, complete && total == uint64(len(names))
	}
	share := formatCount(max(largest, uint64(len(named)))) + " of " + formatCountOf(int(s.GetTables()), "table")
	switch {
	case sum == 0:
		return "some tables"
	case complete || sum == largest:
		return "regions in " + share
	}
	return "regions in at least " + share // the unnamed tables of two conditions may be the same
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
