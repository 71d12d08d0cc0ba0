package capacity

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/scheduler/decision"
)

// minHistory is how much load history is needed before a datanode is removed, unless Times.Past is
// shorter.
const minHistory = 48 * time.Hour

// Times has the time horizons and the cooldowns of the policy.
type Times struct {
	// Ahead is how far ahead the expected load counts for adding a datanode. Past is how much load
	// history counts for removing one. The forecast then counts for the longer of both times, but
	// for a day at most.
	Ahead, Past time.Duration
	// AddRest is the cooldown before a datanode is added, in which a new datanode gets its share of
	// the load. RemoveRest is the cooldown before a datanode is removed or replaced.
	AddRest, RemoveRest time.Duration
}

// TimesOf returns the times in the settings of the scheduler.
func TimesOf(s decision.Settings) Times {
	return Times{Ahead: s.AddNodeAhead(), Past: s.RemoveNodePast(), AddRest: s.AddNodeRest(), RemoveRest: s.RemoveNodeRest()}
}

// resolution returns the interval of the values in Node.Past: minutes are remembered for an hour,
// and hours for a week.
func (t Times) resolution() time.Duration {
	if t.Past <= time.Hour {
		return time.Minute
	}
	return time.Hour
}

// minSamples returns how many values of the load history are needed before a datanode is removed.
func (t Times) minSamples() int { return int(min(minHistory, t.Past) / t.resolution()) }

// formatDuration formats a duration for messages, such as "3 hours".
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.0f days", d.Hours()/24)
	case d >= 2*time.Hour && d%time.Hour == 0:
		return fmt.Sprintf("%.0f hours", d.Hours())
	case d >= 2*time.Minute:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	}
	return fmt.Sprintf("%.0f seconds", d.Seconds())
}
