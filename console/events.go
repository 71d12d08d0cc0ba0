package console

import (
	"cmp"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fetchEvents reads a page of the event log. Events name no regions, so a region has none.
func fetchEvents(p *page, f timelineFilter, pageToken string) *panel[*metasrvpb.ListEventsResponse] {
	if f.region != 0 {
		return &panel[*metasrvpb.ListEventsResponse]{}
	}
	return fetch(p, p.cluster.ListEvents, &metasrvpb.ListEventsRequest{NodeId: f.node, Table: f.table, Limit: pageSize, PageToken: pageToken})
}

// loggedEvent returns an entry of the event log for the timeline.
func loggedEvent(e *metasrvpb.Event) event {
	return event{Kind: "event", ID: e.GetId(), AtMs: e.GetTimeMs(), State: word(e.GetSeverity()), Logged: e}
}

// showEvents shows the whole event log, or the events of a node or a table.
func showEvents(p *page) (err error) {
	f := timelineFilter{table: p.Param("table")}
	if p.Param("node") != "" {
		if f.node, err = parseID(p.Param("node")); err != nil {
			return err
		}
	}
	a, list := newActivityPage(p), fetchEvents(p, f, p.Param("after"))
	p.reads.Wait()
	a.Events, a.Pager = sortEvents(mapSlice(list.Data.GetEvents(), loggedEvent)), p.TokenPager(list.Data.GetNextPageToken())
	a.Note = cmp.Or(list.Note, list.Data.GetIncomplete())
	return p.render("activity", "Events", a)
}
