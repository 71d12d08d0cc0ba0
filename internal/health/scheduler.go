package health

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SchedulerPaused describes a paused scheduler. end is zero for an indefinite pause.
func SchedulerPaused(end time.Time, reason string) Problem {
	text := "the scheduler is paused"
	if !end.IsZero() {
		text += " until " + end.UTC().Format(time.DateTime+" UTC")
	}
	if reason != "" {
		text += " (" + reason + ")"
	}
	return rowOf("scheduler_paused").problem("%s", text).
		run("Failover and repairs go on. To end the pause", "metactl scheduler resume")
}

// PolicyDowngraded describes a scheduler policy that metasrv has downgraded from mode "auto" to
// "advise". retryAtMs is when it returns to "auto", or 0.
func PolicyDowngraded(policy, reason string, retryAtMs int64) Problem {
	if retryAtMs != 0 {
		reason += ". It tries again at " + time.UnixMilli(retryAtMs).UTC().Format(time.DateTime+" UTC")
	}
	return rowOf("policy_set_back").problem("metasrv has set the policy %s back to advise: %s", policy, reason).
		about(subject{subjectPolicy, policy}).
		inspect("Look at its decisions", "metactl decision list --policy "+policy).
		run("When the cause is gone", "metactl scheduler set "+policy+" auto").
		run("To leave it so", "metactl scheduler set "+policy+" advise")
}

// NodesFlapping describes a flapping datanode. otherNodeCount is the number of other flapping
// datanodes.
func NodesFlapping(node metasrv.NodeID, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d has come back several times in a row, so no policy moves its regions or gives it region leaders", node)
	text += countOthers("The same holds for", otherNodeCount, "more node")
	return rowOf("flapping_node").problem("%s", text).
		suchAs(nodeSubject(node)).
		drain("This ends when it has stayed for 2 to 32 minutes. Look for the cause in its log. If it goes on, move its replicas away", node)
}

// FailoverAwaitsLeaseExpiry describes regions that can't fail over until a datanode's lease
// expires. wait is a message with the datanode and the time.
func FailoverAwaitsLeaseExpiry(node metasrv.NodeID, wait string) Problem {
	return rowOf(KindLeaseWait).problem("%s", wait).
		AsOutage().
		about(nodeSubject(node)).
		run("Start that datanode again, and it serves them at once. Otherwise wait", cmdAwaitLease)
}

// GroupProblemText returns a GroupUnhealthy for StatusResponse.group_problems. Its readers add the
// steps that all such problems have.
func GroupProblemText(m *metasrvpb.Problem) string {
	p := fromProto(m)
	p.text, p.steps = "", p.steps[len(GroupUnhealthy("", "", "", "").steps):]
	return p.String()
}

// GroupUnhealthy describes a group that can't be written, or that has nodes out of sync. advice and
// command are a further step, if command is set.
func GroupUnhealthy(name, description, advice, command string) Problem {
	p := rowOf(KindGroupUnhealthy).problem("%s", description).
		about(subject{subjectGroup, name}).
		inspect("Start its nodes, and look at their logs. Who writes, and who is in sync", "metactl group list").
		run("Then wait for them", cmdAwaitCatchUp)
	if command != "" {
		p = p.run(advice, command)
	}
	return p
}

// ProcedureStalled describes a move, a drain or a removal that makes no progress.
func ProcedureStalled(id uint64, stalledFor time.Duration) Problem {
	return rowOf("stalled_procedure").problem("procedure %d has made no progress for %s", id, stalledFor.Round(time.Minute)).
		about(procedureSubject(id)).
		inspect("What it waits for", fmt.Sprintf("metactl procedure get %d", id)).
		run("To take its changes back", fmt.Sprintf("metactl procedure cancel %d", id))
}

// RegionCannotMove describes a drain that leaves a shared region with its owner.
func RegionCannotMove(id uint64, cause string) Problem {
	return rowOf("stalled_procedure").problem("procedure %d can't move a region: %s", id, cause).
		about(procedureSubject(id)).
		advise("Keep its owner running. If an object is missing or damaged, only the owner has all rows").
		inspect("When metasrv tries again", fmt.Sprintf("metactl procedure get %d", id)).
		run("Fix the cause, and wait for the next attempt", "metactl status --wait 20m")
}

// SwitchRetried describes a split, a merge or a truncation that has stopped its regions in vain.
func SwitchRetried(id uint64, what, reason string) Problem {
	return rowOf("switch_retried").problem("procedure %d (%s) makes clients wait repeatedly: %s", id, what, reason).
		about(procedureSubject(id)).
		run("It tries again by itself. To give it up", fmt.Sprintf("metactl procedure cancel %d", id))
}

// msgFailoverPaused is followed by the cause.
const msgFailoverPaused = "regions of failed datanodes are not given to other datanodes: "

// FailoverPaused describes paused region failover. advice and command say how to resume it.
func FailoverPaused(cause, advice, command string) Problem {
	return rowOf(KindFailoverPaused).problem("%s", msgFailoverPaused+cause).run(capitalize(advice), command)
}
