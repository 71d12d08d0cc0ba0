package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// event is a procedure, a decision or an entry of the event log on the timeline.
type event struct {
	Kind, Title, State string
	ID                 uint64
	AtMs               int64
	Table              *metasrvpb.TableName
	// Detail is what the event waits for. Error is why it has failed, which a user may have typed.
	Reason, Detail, Error, Effect string
	// Open is true until the event has ended.
	Open bool
	// Running is the procedure whose progress is shown, or nil.
	Running *metasrvpb.Procedure
	Actions []link
	// Logged is the entry of the event log, or nil.
	Logged *metasrvpb.Event
}

// describeChange returns a title such as "Move replica: region 1024/0, node 1 → node 2".
func describeChange(kind protoreflect.Enum, region, from, to uint64) string {
	var objects, nodes []string
	if region != 0 {
		objects = append(objects, "region "+metasrv.RegionID(region).String())
	}
	for _, id := range slices.Compact([]uint64{from, to}) {
		if id != 0 {
			nodes = append(nodes, fmt.Sprint("node ", id))
		}
	}
	if len(nodes) > 0 {
		objects = append(objects, strings.Join(nodes, " → "))
	}
	title := strings.TrimSuffix(capitalize(word(kind))+": "+strings.Join(objects, ", "), ": ")
	return strings.NewReplacer("node: node", "node", "region: region", "region").Replace(title)
}

func (p *page) procedureEvent(r *metasrvpb.Procedure) event {
	running := r.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING
	e := event{
		Kind: "procedure", ID: r.GetProcedureId(), State: word(r.GetState()), AtMs: r.GetStartedAtMs(), Table: r.GetTableName(),
		Title: describeChange(r.GetKind(), r.GetRegionId(), r.GetNodeId(), r.GetTargetNodeId()), Reason: r.GetReason(), Error: r.GetError(),
		Open: isOpen(r),
	}
	if len(r.GetSourceRegionIds()) > 0 {
		e.Title = describeRepartition(r)
	}
	if e.Open {
		e.Running = r
	}
	if r.GetWaitingFor() != "" {
		e.Detail = "Waits for: " + r.GetWaitingFor()
	}
	if running && r.GetStep() != metasrvpb.ProcedureStep_PROCEDURE_STEP_RETIRE && p.CanAct() {
		e.Actions = []link{{Text: "Cancel", Href: fmt.Sprint("actions/cancel?id=", e.ID)}}
	}
	return e
}

// describeRepartition returns the title of a split, a merge or a truncation.
func describeRepartition(r *metasrvpb.Procedure) string {
	list := func(ids []uint64) string {
		return strings.Join(mapSlice(ids, func(id uint64) string { return "region " + metasrv.RegionID(id).String() }), " and ")
	}
	verb, _, _ := strings.Cut(capitalize(word(r.GetKind())), " ")
	sources, targets := r.GetSourceRegionIds(), r.GetTargetRegionIds()
	if r.GetKind() == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE || len(sources) > 2 || len(targets) > 2 {
		return verb + " all regions"
	}
	title := strings.TrimSuffix(verb+" "+list(sources)+" at "+r.GetSplitAt(), " at ")
	return strings.TrimSuffix(title+" into "+list(targets), " into ")
}

func isOpen(r *metasrvpb.Procedure) bool {
	return r.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING || r.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK
}

func (p *page) decisionEvent(d *metasrvpb.Decision) event {
	proposed := d.GetState() == metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	waiting := proposed || d.GetState() == metasrvpb.DecisionState_DECISION_STATE_ADMITTED || d.GetAwaitsAcceptance()
	e := event{
		Kind: "decision", ID: d.GetDecisionId(), State: word(d.GetState()), AtMs: d.GetDecidedAtMs(), Table: d.GetTableName(),
		Title: describeChange(d.GetKind(), d.GetRegionId(), d.GetFromNodeId(), d.GetToNodeId()), Reason: d.GetReason(), Detail: d.GetNote(),
		Open: waiting || d.GetState() == metasrvpb.DecisionState_DECISION_STATE_RUNNING,
	}
	if d.GetState() == metasrvpb.DecisionState_DECISION_STATE_FAILED || d.GetState() == metasrvpb.DecisionState_DECISION_STATE_REJECTED {
		e.Detail, e.Error = "", d.GetNote()
	}
	switch {
	case isMinorTransfer(d):
	case d.GetMeasured() != nil:
		e.Effect = "Measured: " + describeEffect(d, d.GetMeasured())
	case d.GetExpected() != nil && d.GetKind() != metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		e.Effect = "Expected: " + describeEffect(d, d.GetExpected())
	}
	if proposed && p.CanAct() {
		e.Actions = append(e.Actions, link{Text: "Approve", Href: fmt.Sprint("actions/approve?id=", e.ID)})
	}
	if waiting && p.CanAct() {
		e.Actions = append(e.Actions, link{Text: "Reject", Href: fmt.Sprint("actions/reject?id=", e.ID)})
	}
	return e
}

// isMinorTransfer reports whether d is a leader transfer that shifts hardly any load, as when it
// evens out leader counts. Its figures would show only rounding and noise.
func isMinorTransfer(d *metasrvpb.Decision) bool {
	const notableShift = 0.02
	before, expected := d.GetBefore(), d.GetExpected()
	from, to := expected.GetFromUtilisation()-before.GetFromUtilisation(), expected.GetToUtilisation()-before.GetToUtilisation()
	return d.GetKind() == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER && max(math.Abs(from), math.Abs(to)) < notableShift
}

func describeEffect(d *metasrvpb.Decision, after *metasrvpb.LoadBalance) string {
	change := func(of func(*metasrvpb.LoadBalance) float64) string {
		return formatPercent(of(d.GetBefore())) + " → " + formatPercent(of(after))
	}
	if d.GetFromNodeId() == 0 || d.GetToNodeId() == 0 {
		return "mean utilisation " + change((*metasrvpb.LoadBalance).GetMeanUtilisation)
	}
	return fmt.Sprintf("utilisation %s on node %d, %s on node %d",
		change((*metasrvpb.LoadBalance).GetFromUtilisation), d.GetFromNodeId(), change((*metasrvpb.LoadBalance).GetToUtilisation), d.GetToNodeId())
}

// timelineFilter selects the events of a node, a region or a table. Its zero value selects all.
type timelineFilter struct {
	node, region uint64
	// table is a full name.
	table string
}

func (f timelineFilter) excludes(name *metasrvpb.TableName) bool {
	return f.table != "" && f.table != fullName(name)
}

// timeline merges the latest procedures, decisions and entries of the event log.
type timeline struct {
	page       *page
	filter     timelineFilter
	limit      int
	Log        *panel[*metasrvpb.ListEventsResponse]
	Procedures *panel[*metasrvpb.ListProceduresResponse]
	Decisions  *panel[*metasrvpb.ListDecisionsResponse]
	// proposed has the decisions that wait for an operator, however old they are.
	proposed *panel[*metasrvpb.ListDecisionsResponse]
}

func fetchTimeline(p *page, f timelineFilter, limit int) *timeline {
	decisions := func(state metasrvpb.DecisionState) *panel[*metasrvpb.ListDecisionsResponse] {
		return fetch(p, p.scheduler.ListDecisions, &metasrvpb.ListDecisionsRequest{NodeId: f.node, RegionId: f.region, State: state, Limit: pageSize})
	}
	return &timeline{
		page: p, filter: f, limit: limit, Log: fetchEvents(p, f, ""), Procedures: fetchProcedures(p, f),
		Decisions: decisions(0), proposed: decisions(metasrvpb.DecisionState_DECISION_STATE_PROPOSED),
	}
}

// Table returns the name of the table whose events the timeline has.
func (t *timeline) Table() string { return t.filter.table }

// Note says why the timeline may be incomplete.
func (t *timeline) Note() string {
	return cmp.Or(t.Procedures.Note, t.Decisions.Note, t.Log.Note, t.Log.Data.GetIncomplete())
}

// fetchProcedures needs no paging: metasrv keeps at most 1,000 running and 1,000 ended procedures.
func fetchProcedures(p *page, f timelineFilter) *panel[*metasrvpb.ListProceduresResponse] {
	return fetch(p, p.cluster.ListProcedures, &metasrvpb.ListProceduresRequest{Ended: true, NodeId: f.node, RegionId: f.region})
}

// Events returns the open events and then the others, each the latest first. The log gets at
// least half of the rows, so that repairs can't hide their cause.
func (t *timeline) Events() []event {
	var logged []event
	for _, e := range t.Log.Data.GetEvents() {
		isItsProcedure := func(r *metasrvpb.Procedure) bool { return r.GetProcedureId() == e.GetProcedureId() }
		if e.GetProcedureId() == 0 || !slices.ContainsFunc(t.Procedures.Data.GetProcedures(), isItsProcedure) {
			logged = append(logged, loggedEvent(e))
		}
	}
	reserved := head(sortEvents(logged), t.limit/2)
	others := sortEvents(slices.Concat(logged[len(reserved):], t.changes()))
	return sortEvents(slices.Concat(reserved, head(others, t.limit-len(reserved))))
}

func sortEvents(events []event) []event {
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Or(trueFirst(a.Open, b.Open), cmp.Compare(b.AtMs, a.AtMs)) })
	return events
}

// changes returns the procedures and decisions, sorted. A decision stands for its procedure, and a
// procedure for its parts.
func (t *timeline) changes() (events []event) {
	procedures := map[uint64]*metasrvpb.Procedure{}
	for _, r := range t.Procedures.Data.GetProcedures() {
		if !t.filter.excludes(r.GetTableName()) {
			procedures[r.GetProcedureId()] = r
		}
	}
	listed, executing := map[uint64]bool{}, map[uint64]bool{}
	for _, d := range slices.Concat(t.Decisions.Data.GetDecisions(), t.proposed.Data.GetDecisions()) {
		if listed[d.GetDecisionId()] || t.filter.excludes(d.GetTableName()) {
			continue
		}
		listed[d.GetDecisionId()], executing[d.GetProcedureId()] = true, true
		e := t.page.decisionEvent(d)
		if r := procedures[d.GetProcedureId()]; isOpen(r) {
			own := t.page.procedureEvent(r)
			e.Running, e.Detail, e.Error, e.Actions = r, cmp.Or(own.Detail, e.Detail), own.Error, append(e.Actions, own.Actions...)
		}
		events = append(events, e)
	}
	others := slices.DeleteFunc(openFirst(t.Procedures.Data), func(r *metasrvpb.Procedure) bool {
		return executing[r.GetProcedureId()] || procedures[r.GetParentId()] != nil || t.filter.excludes(r.GetTableName())
	})
	return sortEvents(append(events, mapSlice(head(others, t.limit), t.page.procedureEvent)...))
}

// openFirst returns the running procedures and then the others, each the latest first.
func openFirst(list *metasrvpb.ListProceduresResponse) []*metasrvpb.Procedure {
	return slices.SortedFunc(slices.Values(list.GetProcedures()), func(a, b *metasrvpb.Procedure) int {
		return cmp.Or(trueFirst(isOpen(a), isOpen(b)), cmp.Compare(b.GetProcedureId(), a.GetProcedureId()))
	})
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func mapSlice[A, B any](list []A, convert func(A) B) []B {
	converted := make([]B, len(list))
	for i, a := range list {
		converted[i] = convert(a)
	}
	return converted
}
