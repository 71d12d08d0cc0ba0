package health

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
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
	return Problem{text, "Failover and repairs go on. To end the pause: metactl scheduler resume"}
}

// PolicyDowngraded describes a scheduler policy that metasrv has downgraded from mode "auto" to
// "advise".
func PolicyDowngraded(policy, reason string) Problem {
	return Problem{
		fmt.Sprintf("metasrv has set the policy %s back to advise: %s", policy, reason),
		fmt.Sprintf("Look at its decisions: metactl decision list --policy %[1]s. When the cause is gone: metactl scheduler set %[1]s auto. "+
			"To leave it so: metactl scheduler set %[1]s advise", policy),
	}
}

// NodesFlapping describes a flapping datanode. otherNodeCount is the number of other flapping
// datanodes.
func NodesFlapping(node metasrv.NodeID, otherNodeCount int) Problem {
	text := fmt.Sprintf("node %d has come back several times in a row, so no policy moves its regions or gives it region leaders", node)
	if otherNodeCount > 0 {
		text += ". The same holds for " + plural(uint64(otherNodeCount), "more node")
	}
	return Problem{text, fmt.Sprintf("This ends when it has stayed for 2 to 32 minutes. Look for the cause in its log. "+
		"If it goes on, move its replicas away: metactl node drain %d", node)}
}
