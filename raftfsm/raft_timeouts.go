package raftfsm

import (
	"errors"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// setTimeouts changes the timeouts of the running raft instance. Timers that run keep their time.
//
// raft.ReloadConfig can't change the leader lease. Longer timeouts alone would do harm: a slow
// leader would step down as often, and be replaced later. Raft reads the lease from an atomic value
// at each check, so setTimeouts replaces that unexported value as ReloadConfig does. The lease
// can't be long from the start, because raft refuses a lease above the heartbeat timeout.
//
// If an update of raft changes the field, setTimeouts returns an error and changes nothing.
// TestRaftUsesAChangedLeaderLease then fails.
func (rg *raftGroup) setTimeouts(heartbeat, election, leaderLease time.Duration) error {
	rg.reloadMu.Lock()
	defer rg.reloadMu.Unlock()
	field := reflect.ValueOf(rg.raft).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return errUnknownRaft
	}
	current := (*atomic.Value)(field.Addr().UnsafePointer())
	c, is := current.Load().(raft.Config)
	if !is {
		return errUnknownRaft
	}
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = heartbeat, election, leaderLease
	if err := raft.ValidateConfig(&c); err != nil {
		return err
	}
	current.Store(c)
	return nil
}

var errUnknownRaft = errors.New("this version of hashicorp/raft keeps its settings in another field than v1.7.3")
