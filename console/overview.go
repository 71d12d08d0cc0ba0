package console

import (
	"slices"

	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type overviewPage struct {
	*page
	Health    *panel[*metasrvpb.GetHealthResponse]
	Stats     panel[*metasrvpb.StatsResponse]
	Members   *panel[*metasrvpb.ListMembersResponse]
	Config    *panel[*metasrvpb.GetConfigResponse]
	Scheduler *panel[*metasrvpb.GetSchedulerResponse]
	Timeline  *timeline
	Top       ranking
	Heat      heatPanel

	Causes, Problems, Notices []problem
	Pager                     pager
}

func showOverview(p *page) error {
	o := overviewPage{
		page:      p,
		Health:    fetch(p, p.cluster.GetHealth, &metasrvpb.GetHealthRequest{}),
		Members:   fetch(p, p.cluster.ListMembers, &metasrvpb.ListMembersRequest{}),
		Config:    fetch(p, p.cluster.GetConfig, &metasrvpb.GetConfigRequest{}),
		Scheduler: fetch(p, p.scheduler.GetScheduler, &metasrvpb.GetSchedulerRequest{}),
		Timeline:  fetchTimeline(p, timelineFilter{}, 6),
		Top:       fetchRanking(p, &metasrvpb.GetTopLoadRequest{Count: 6}),
	}
	o.Heat = fetchHeat(p, &metasrvpb.GetHeatMapRequest{Rows: 10}, o.Timeline.Procedures)
	p.reads.Wait()
	if o.Stats.Data = o.Health.Data.GetStats(); o.Stats.Data == nil {
		o.Stats = read(p, p.cluster.Stats, &metasrvpb.StatsRequest{})
	}
	problems, notices := splitProblems(o.Health.Data.GetDetails(), o.Health.Data.GetProblems(), o.Health.Data.GetNotices())
	if o.Health.Data == nil { // the member may know why it can't reach the metasrv leader
		own, _ := sharedCall(p, p.cluster.Status, stale(&metasrvpb.StatusRequest{}))
		_, notices = splitProblems(own.GetDetails(), nil, own.GetNotices())
	}
	o.Problems, o.Pager = paginate(p, "from", causesFirst(problems), 20)
	o.Notices = head(notices, pageSize)
	o.addCauses()
	return p.render("overview", capitalize(o.State()), o)
}

// Tolerance says how many further failures the cluster tolerates.
func (o overviewPage) Tolerance() string {
	h := o.Health.Data
	text := "Tolerates the failure of " + formatCountOf(h.GetMemberFailures(), "member")
	if h.DatanodeFailures != nil && o.Config.Data.GetFailover().GetPaused() == "" {
		text += " and " + formatCountOf(h.GetDatanodeFailures(), "datanode")
	}
	return text + "."
}

// ToLeader returns the round trip of a member to the metasrv leader, in microseconds, or 0.
func (o overviewPage) ToLeader(m *metasrvpb.Member) uint64 {
	return roundtrip.LinkToLeader(m, o.Members.Data.GetMembers()).GetRoundTripUs()
}

// HasZones reports whether a member has a zone.
func (o overviewPage) HasZones() bool {
	return slices.ContainsFunc(o.Members.Data.GetMembers(), func(m *metasrvpb.Member) bool { return m.GetZone() != "" })
}

// FromLeader reports whether a response has the data that only the metasrv leader knows.
func (o overviewPage) FromLeader(note string) bool { return o.NoLeader == "" && note == "" }
