package console

import (
	"fmt"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type activityPage struct {
	*page
	Views     []link
	Config    *panel[*metasrvpb.GetConfigResponse]
	Scheduler *panel[*metasrvpb.GetSchedulerResponse]
	Events    []event
	Note      string
	Pager     pager
}

func newActivityPage(p *page) activityPage {
	view := func(text, href string) link { return link{text, href, p.r.URL.Path == "/"+href} }
	return activityPage{
		page: p, Views: []link{view("Latest", "activity"), view("Events", "events"), view("Procedures", "procedures"), view("Decisions", "decisions")},
		Config:    fetch(p, p.cluster.GetConfig, &metasrvpb.GetConfigRequest{}),
		Scheduler: fetch(p, p.scheduler.GetScheduler, &metasrvpb.GetSchedulerRequest{}),
	}
}

func showActivity(p *page) error {
	a, t := newActivityPage(p), fetchTimeline(p, timelineFilter{}, pageSize)
	p.reads.Wait()
	a.Events, a.Note = t.Events(), t.Note()
	return p.render("activity", "Activity", a)
}

func showProcedures(p *page) error {
	a, list := newActivityPage(p), fetchProcedures(p, timelineFilter{})
	p.reads.Wait()
	shown, links := paginate(p, "from", openFirst(list.Data), pageSize)
	a.Events, a.Note, a.Pager = mapSlice(shown, p.procedureEvent), list.Note, links
	return p.render("activity", "Procedures", a)
}

func showDecisions(p *page) error {
	a := newActivityPage(p)
	list := read(p, p.scheduler.ListDecisions, &metasrvpb.ListDecisionsRequest{Limit: pageSize, PageToken: p.Param("after")})
	a.Events, a.Note, a.Pager = mapSlice(list.Data.GetDecisions(), p.decisionEvent), list.Note, p.TokenPager(list.Data.GetNextPageToken())
	return p.render("activity", "Decisions", a)
}

type procedurePage struct {
	*page
	Procedure *panel[*metasrvpb.GetProcedureResponse]
	Event     event
	Parts     []event
	PartsNote string
	Pager     pager
}

func showProcedure(p *page) error {
	id, err := parseID(p.r.PathValue("id"))
	if err != nil {
		return err
	}
	procedure := fetch(p, p.cluster.GetProcedure, &metasrvpb.GetProcedureRequest{ProcedureId: id})
	parts := fetch(p, p.cluster.ListProcedures, &metasrvpb.ListProceduresRequest{Ended: true, ParentId: id})
	p.reads.Wait()
	if err := procedure.notFound(); err != nil {
		return err
	}
	shown, links := paginate(p, "from", openFirst(parts.Data), pageSize)
	return p.render("procedure", fmt.Sprint("Procedure ", id),
		procedurePage{p, procedure, p.procedureEvent(procedure.Data.GetProcedure()), mapSlice(shown, p.procedureEvent), parts.Note, links})
}

type decisionPage struct {
	*page
	Decision panel[*metasrvpb.GetDecisionResponse]
	Event    event
}

func showDecision(p *page) error {
	id, err := parseID(p.r.PathValue("id"))
	if err != nil {
		return err
	}
	decision := read(p, p.scheduler.GetDecision, &metasrvpb.GetDecisionRequest{DecisionId: id})
	if err := decision.notFound(); err != nil {
		return err
	}
	return p.render("decision", fmt.Sprint("Decision ", id), decisionPage{p, decision, p.decisionEvent(decision.Data.GetDecision())})
}

// Stages returns the load before the decision, the expected and the measured load. Each may be nil.
func (d decisionPage) Stages() []*metasrvpb.LoadBalance {
	decision := d.Decision.Data.GetDecision()
	return []*metasrvpb.LoadBalance{decision.GetBefore(), decision.GetExpected(), decision.GetMeasured()}
}

// Describe returns the title of an alternative.
func (decisionPage) Describe(a *metasrvpb.Alternative) string {
	return describeChange(a.GetKind(), a.GetRegionId(), a.GetFromNodeId(), a.GetToNodeId())
}
