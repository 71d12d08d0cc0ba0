package control

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The values of Halt.Kind.
const (
	HaltMaintenance = "maintenance"
	HaltStorm       = "storm"
	HaltQuarantine  = "quarantine"
)

// Halt describes why failover and automatic region moves are suspended. The zero Halt means that
// they are not suspended.
type Halt struct {
	// Kind is a short name for metrics.
	Kind string
	// Reason is the human-readable explanation.
	Reason string
	// Cause, Advice and Command are the parts of Reason.
	Cause, Advice, Command string
	// SinceMs is the start in milliseconds since 1970-01-01 UTC, or 0 if it is unknown.
	SinceMs int64
}

// NewHalt returns a Halt whose Reason is made from cause, advice and command.
func NewHalt(kind, cause, advice, command string, sinceMs int64) Halt {
	return Halt{Kind: kind, Reason: cause + "; " + advice + ": " + command, Cause: cause, Advice: advice, Command: command, SinceMs: sinceMs}
}

// Quarantined reports whether the state was restored or recovered and awaits an operator's
// confirmation. A quarantined state may lack replicas that exist on the datanodes.
func Quarantined(v state.View) bool { return machine.QuarantineRecord(v) != nil }

// CurrentHalt returns the Halt caused by quarantine or maintenance mode, or the zero Halt if
// neither is active. It also returns the cluster settings.
func CurrentHalt(v state.View) (Halt, *storagepb.ClusterConfig, error) {
	c, err := config.Of(v)
	if err != nil {
		return Halt{}, nil, err
	}
	if q := machine.QuarantineRecord(v); q != nil {
		cause := fmt.Sprintf("the state was %s and is not confirmed, so it may name replicas in sync that lack rows", q.GetOrigin())
		return NewHalt(HaltQuarantine, cause, "see", "metactl quarantine show", q.GetSinceMs()), c, nil
	}
	if m := c.GetMaintenance(); m != nil {
		cause := fmt.Sprintf("maintenance mode is on since %s (%s)", time.UnixMilli(m.GetSinceMs()).UTC().Format(time.DateTime+" UTC"), m.GetReason())
		return NewHalt(HaltMaintenance, cause, "end it with", "metactl maintenance off", m.GetSinceMs()), c, nil
	}
	return Halt{}, c, nil
}

// HaltReason returns the reason why failover is suspended, or "" if it is not. t is nil on a
// follower. A follower receives no heartbeats, so it never reports a HaltStorm.
func (t *Term) HaltReason(v state.View) string { return t.Halt(v).Reason }

// Halt is like HaltReason, but returns the whole Halt.
func (t *Term) Halt(v state.View) Halt {
	if h, _, err := CurrentHalt(v); err == nil && h.Kind != "" {
		return h
	}
	if t != nil {
		if storm := t.storm.Load(); storm != nil {
			return *storm
		}
	}
	return Halt{}
}

// RecordMassFailureHalt stores h for Halt if h is a HaltStorm (too many
// datanodes stopped sending heartbeats at once). Any other h clears the stored Halt.
func (t *Term) RecordMassFailureHalt(h Halt) {
	if h.Kind != HaltStorm {
		t.storm.Store(nil)
		return
	}
	t.storm.Store(&h)
}
