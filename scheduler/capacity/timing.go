package capacity

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/scheduler/decision"
)

// minHistoryForRemoval is how much load history is needed before a datanode is removed, unless
// Timing.Past is shorter.
const minHistoryForRemoval = 48 * time.Hour

// Timing holds the time horizons and the cooldowns of the capacity policy.
type Timing struct {
	// Ahead is the forecast horizon for adding a datanode. Past is the lookback period for removing
	// one. A removal also checks the forecast for max(Ahead, Past), capped at one day.
	Ahead, Past time.Duration
	// AddRest is the cooldown before adding a datanode, which lets the previous addition take on
	// load. RemoveRest is the cooldown before removing or replacing a datanode.
	AddRest, RemoveRest time.Duration
}

// TimingOf extracts the horizons and the cooldowns from the scheduler settings.
func TimingOf(s decision.Settings) Timing {
	return Timing{Ahead: s.AddNodeHorizon(), Past: s.RemoveNodeLookback(), AddRest: s.AddNodeCooldown(), RemoveRest: s.RemoveNodeCooldown()}
}

// resolution returns the sample interval of Node.Past. It is an hour if t.Past exceeds an hour,
// because per-minute samples are retained for only one hour.
func (t Timing) resolution() time.Duration {
	if t.Past <= time.Hour {
		return time.Minute
	}
	return time.Hour
}

// minSamples returns how many load history samples are required before a datanode may be removed.
func (t Timing) minSamples() int { return int(min(minHistoryForRemoval, t.Past) / t.resolution()) }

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
