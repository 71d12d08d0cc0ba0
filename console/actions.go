package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// action is a change that an operator confirms. None of them gives up rows.
type action struct {
	Title, Effect string
	// Command does the same with metactl.
	Command string
	// Back is the page of the object. run may replace it with the page of a new procedure.
	Back string
	// Reason is how Command takes a reason: as reasonFlag, as reasonArgument, or not at all.
	Reason string
	// Timed is true if the operator chooses a duration.
	Timed bool
	run   func(context.Context) error
}

const reasonFlag, reasonArgument = "flag", "argument"

// planners describe each action by the parameters of a request.
var planners = map[string]func(*page, *action) error{
	"drain":           planDrain,
	"undrain":         planUndrain,
	"transfer-leader": planRegionTransfer,
	"transfer-member": planMemberTransfer,
	"approve":         planReview,
	"reject":          planReview,
	"cancel":          planCancel,
	"pause":           planPause,
	"resume":          planResume,
	"maintenance-on":  planMaintenanceOn,
	"maintenance-off": planMaintenanceOff,
}

type actionPage struct {
	*page
	Action  *action
	Failure string
	// Config says whether something halts the cluster, such as a quarantine.
	Config *panel[*metasrvpb.GetConfigResponse]
}

// serveAction shows the confirmation for GET, and runs the action for POST.
func serveAction(p *page) error {
	p.Static = true
	plan, a := planners[p.r.PathValue("name")], &action{Back: "./"}
	if plan == nil {
		return errNoPage
	}
	err := plan(p, a)
	if err != nil {
		return err
	}
	if p.r.Method == http.MethodPost {
		ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
		defer cancel()
		err = a.run(ctx)
		p.cache.invalidate()
		if err == nil {
			return p.redirect(a.Back)
		}
		if ctx.Err() != nil {
			err = fmt.Errorf("the cluster has not responded within %s, so the action may have been executed or not", callTimeout)
		}
		p.httpStatus = httpStatusOf(err)
	}
	return p.render("action", a.Title, actionPage{p, a, reasonOf(err), fetch(p, p.cluster.GetConfig, &metasrvpb.GetConfigRequest{})})
}

// send returns a function that makes a call, and discards its result.
func send[Q proto.Message, R response](call method[Q, R], request Q) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := call(ctx, request)
		return err
	}
}

func (a *action) startsProcedure(p *page, request *metasrvpb.StartProcedureRequest) {
	a.Reason, request.Reason = reasonFlag, p.Param("reason")
	a.run = func(ctx context.Context) error {
		started, err := p.cluster.StartProcedure(ctx, request)
		if err == nil {
			a.Back = fmt.Sprint("procedures/", started.GetProcedure().GetProcedureId())
		}
		return err
	}
}

func planDrain(p *page, a *action) error {
	id := p.number("id")
	found := fetch(p, p.cluster.GetNode, &metasrvpb.GetNodeRequest{NodeId: id})
	load := fetchRanking(p, &metasrvpb.GetTopLoadRequest{Filter: &metasrvpb.GetTopLoadRequest_NodeId{NodeId: id}})
	all := fetch(p, p.cluster.ListNodes, &metasrvpb.ListNodesRequest{})
	p.reads.Wait()
	n, size := found.Data.GetNode(), " of unknown size"
	if load.err == nil && n.GetReportedReplicas() >= n.GetReplicas() {
		size = ", " + humanize.IBytes(load.Data.GetReplicaBytes()) + ","
	}
	a.Title, a.Command, a.Back = "Drain node "+p.names.withID(id), fmt.Sprint("metactl node drain ", id), fmt.Sprint("nodes/", id)
	a.Effect = fmt.Sprintf("This moves %s%s to other datanodes, including %s. The node gets no new replicas until you undrain it.",
		formatCountOf(n.GetReplicas(), "replica"), size, formatCountOf(n.GetRegionLeaders(), "region leader"))
	if all.Note == "" && p.NoLeader == "" && n.GetReplicas() > 0 {
		targets := slices.DeleteFunc(nodesOf(all.Data), func(t node) bool { return t.ID() == id || t.IsFrontend() || !t.IsLive() || t.GetDrain() != 0 })
		a.Effect += fmt.Sprintf(" %s can take replicas. The drain waits if a region needs more, or if space or rules prevent a move.",
			formatCountOf(len(targets), "other datanode"))
	}
	if !n.GetKeepsLeases() || n.GetInfo().GetGroup() != "" {
		a.Effect += " metasrv refuses the drain if a region can't move, because its leader has no lease or is in a group."
	}
	a.startsProcedure(p, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: id}}})
	return found.err
}

func planUndrain(p *page, a *action) error {
	id := p.number("id")
	a.Title, a.Command, a.Back = "Undrain node "+p.names.withID(id), fmt.Sprint("metactl node undrain ", id), fmt.Sprint("nodes/", id)
	a.Effect = "The node can get replicas again, and a running drain ends. Replicas that have moved stay where they are."
	a.run = send(p.cluster.UndrainNode, &metasrvpb.UndrainNodeRequest{NodeId: id})
	return read(p, p.cluster.GetNode, &metasrvpb.GetNodeRequest{NodeId: id}).err
}

func planRegionTransfer(p *page, a *action) error {
	id, idErr := metasrv.ParseRegionID(p.Param("id"))
	to, toErr := parseID(p.Param("to"))
	if err := cmp.Or(idErr, toErr); err != nil {
		return err
	}
	found := read(p, p.cluster.GetRegion, &metasrvpb.GetRegionRequest{RegionId: uint64(id)})
	a.Title, a.Command, a.Back = "Transfer the leader of region "+id.String(), fmt.Sprintf("metactl region transfer-leader %s --to %d", id, to), "regions/"+id.String()
	a.Effect = fmt.Sprintf("Node %s becomes the leader of this region of %s. No data is copied. Writes to the region pause during the handover.",
		p.names.withID(to), shortName(found.Data.GetRegion().GetTableName()))
	a.startsProcedure(p, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{
		TransferRegionLeader: &metasrvpb.TransferRegionLeader{RegionId: uint64(id), ToNodeId: to},
	}})
	return found.err
}

func planMemberTransfer(p *page, a *action) error {
	id := p.Param("id")
	// A link must not put its own text into the command.
	members := read(p, p.cluster.ListMembers, &metasrvpb.ListMembersRequest{})
	if !slices.ContainsFunc(members.Data.GetMembers(), func(m *metasrvpb.Member) bool { return m.GetId() == id }) {
		return cmp.Or(members.err, status.Error(codes.NotFound, "there is no such member"))
	}
	a.Title, a.Command = "Make "+id+" the metasrv leader", "metactl member transfer-leader "+shell.Arg(id)
	a.Effect = "Changes of metadata pause during the handover, and all nodes reconnect. No region moves."
	a.run = send(p.maintenance.TransferLeadership, &metasrvpb.TransferLeadershipRequest{Id: id})
	return nil
}

func planReview(p *page, a *action) error {
	id, verb := p.number("id"), p.r.PathValue("name")
	found := read(p, p.scheduler.GetDecision, &metasrvpb.GetDecisionRequest{DecisionId: id})
	d := found.Data.GetDecision()
	a.Title, a.Command = fmt.Sprint(capitalize(verb), " decision ", id), fmt.Sprint("metactl decision ", verb, " ", id)
	a.Back, a.Reason, a.Effect = fmt.Sprint("decisions/", id), reasonFlag, p.decisionEvent(d).Title+". "
	switch {
	case verb == "reject":
		a.Effect += "This change will not be executed."
	case d.GetRegionId() == 0:
		a.Effect += "The platform that runs the datanodes may then execute this change."
	default:
		a.Effect += "metasrv executes this change as soon as the limits allow it."
		r := region{read(p, p.cluster.GetRegion, &metasrvpb.GetRegionRequest{RegionId: d.GetRegionId()}).Data.GetRegion()}
		if stat := r.Leader().GetStat(); stat != nil && d.GetKind() == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
			a.Effect += " It copies " + humanize.IBytes(stat.GetApproximateSize()) + "."
		}
	}
	a.run = send(p.scheduler.ReviewDecision, &metasrvpb.ReviewDecisionRequest{
		DecisionId: id, Approve: verb == "approve", Reviewer: cmp.Or(p.Caller.GetName(), "console"), Review: p.Param("reason"),
	})
	return found.err
}

func planCancel(p *page, a *action) error {
	id := p.number("id")
	found := read(p, p.cluster.GetProcedure, &metasrvpb.GetProcedureRequest{ProcedureId: id})
	a.Title, a.Command = fmt.Sprint("Cancel procedure ", id), fmt.Sprint("metactl procedure cancel ", id)
	a.Back, a.Reason = fmt.Sprint("procedures/", id), reasonFlag
	a.Effect = p.procedureEvent(found.Data.GetProcedure()).Title + ". It is rolled back unless its new leader or its new regions are in use already. Finished moves stay."
	a.run = send(p.cluster.CancelProcedure, &metasrvpb.CancelProcedureRequest{ProcedureId: id, Reason: p.Param("reason")})
	return found.err
}

func planPause(p *page, a *action) error {
	length, err := time.ParseDuration(cmp.Or(p.Param("for"), "0"))
	if err != nil || length < 0 {
		return metasrv.InvalidArgument("", "%q is not a duration, such as 2h", p.Param("for"))
	}
	a.Title, a.Command, a.Reason, a.Timed = "Pause the scheduler", "metactl scheduler pause", reasonFlag, true
	a.Effect = "No policy starts a change because of load or placement rules, and advice that the platform has not accepted is withdrawn. Failover, repairs and drains go on."
	a.run = send(p.scheduler.ConfigureScheduler, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Pause{
		Pause: &metasrvpb.SchedulerPause{DurationMs: uint64(length.Milliseconds()), Reason: p.Param("reason")},
	}})
	return nil
}

func planResume(p *page, a *action) error {
	a.Title, a.Command, a.Effect = "Resume the scheduler", "metactl scheduler resume", "Each policy decides again, in the mode that it has."
	a.run = send(p.scheduler.ConfigureScheduler, &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Resume{Resume: true}})
	return nil
}

func planMaintenanceOn(p *page, a *action) error {
	a.Title, a.Command, a.Reason = "Begin maintenance mode", "metactl maintenance on", reasonArgument
	a.Effect = "Automatic failover and repair stop, and so does balancing. If a datanode fails, the regions that it leads can't be written until it returns or the mode ends."
	a.run = send(p.cluster.Configure, &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_BeginMaintenance{
		BeginMaintenance: &metasrvpb.MaintenanceMode{Reason: p.Param("reason")},
	}})
	return nil
}

func planMaintenanceOff(p *page, a *action) error {
	a.Title, a.Command = "End maintenance mode", "metactl maintenance off"
	a.Effect = "Automatic failover and repair resume, unless something else halts them. The regions of datanodes that are still down then get other leaders."
	a.run = send(p.cluster.Configure, &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_EndMaintenance{EndMaintenance: &metasrvpb.EndMaintenance{}}})
	return nil
}
