package control

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Kinds of halts.
const (
	HaltMaintenance = "maintenance"
	HaltStorm       = "storm"
	HaltQuarantine  = "quarantine"
)

// Halt is a reason why no region is given to another node. The zero Halt means that there is no
// such reason.
type Halt struct {
	// Kind is a short name for metrics.
	Kind string
	// Reason is the human-readable explanation.
	Reason string
}

// Quarantined reports whether the state was restored or recovered and still has to be confirmed.
// Such a state may not know all replicas on the nodes.
func Quarantined(v state.View) bool { return machine.Quarantined(v) != nil }

// Halted returns a halt because of a quarantine or maintenance mode. It also returns the settings
// of the cluster.
func Halted(v state.View) (Halt, *storagepb.ClusterConfig, error) {
	c, err := config.Of(v)
	if err != nil {
		return Halt{}, nil, err
	}
	if q := machine.Quarantined(v); q != nil {
		return Halt{HaltQuarantine, fmt.Sprintf("the state was %s and is not confirmed, so it may name replicas in sync that lack rows; "+
			"see: metactl quarantine show", q.GetOrigin())}, c, nil
	}
	if m := c.GetMaintenance(); m != nil {
		return Halt{HaltMaintenance, fmt.Sprintf("maintenance mode is on since %s (%s); end it with: metactl maintenance off",
			time.UnixMilli(m.GetSinceMs()).UTC().Format(time.DateTime+" UTC"), m.GetReason())}, c, nil
	}
	return Halt{}, c, nil
}

// Paused returns the reason why no region is given to another node, or "" if there is none. t is
// nil on members that are not the metasrv leader. They don't know whether too many nodes are
// silent.
func (t *Term) Paused(v state.View) string {
	if h, _, err := Halted(v); err == nil && h.Kind != "" {
		return h.Reason
	}
	if t != nil {
		if storm := t.storm.Load(); storm != nil {
			return *storm
		}
	}
	return ""
}

// SetStorm records whether failover has halted because too many nodes are silent at once.
func (t *Term) SetStorm(h Halt) {
	if h.Kind != HaltStorm {
		t.storm.Store(nil)
		return
	}
	t.storm.Store(&h.Reason)
}
