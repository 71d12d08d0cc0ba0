package health

import (
	"fmt"
	"time"
)

// SchedulerPaused is about a pause of the scheduler. end is zero if the pause lasts until it is
// ended.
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

// PolicySetBack is about a policy that metasrv has set back to advise.
func PolicySetBack(policy, reason string) Problem {
	return Problem{
		fmt.Sprintf("metasrv has set the policy %s back to advise: %s", policy, reason),
		fmt.Sprintf("Look at its decisions: metactl decision list --policy %[1]s. When the cause is gone: metactl scheduler set %[1]s auto. "+
			"To leave it so: metactl scheduler set %[1]s advise", policy),
	}
}
