package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"
)

// The metasrv leader can tell a member that has ended from a follower, until that member is back.
func TestLeaderKnowsSilentMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		leads, leader := c.leader()
		silent := func() map[string]time.Duration {
			found := map[string]time.Duration{}
			for _, m := range leader.Members() {
				if m.Silent > 0 {
					found[m.Record.GetId()] = m.Silent
				}
			}
			return found
		}
		if got := silent(); len(got) > 0 {
			t.Errorf("silent while all run: %v", got)
		}
		other := (leads + 1) % 3
		id := c.servers[other].ID
		c.stop(other)
		eventually(t, "the ended member is silent", func() bool { return silent()[id] > 0 })
		if got := silent(); len(got) != 1 {
			t.Errorf("silent: %v, want %s alone", got, id)
		}
		before := silent()[id]
		eventually(t, "its silence grows", func() bool { return silent()[id] > before })
		c.start(other)
		eventually(t, "it answers again", func() bool { return len(silent()) == 0 })
	})
}
