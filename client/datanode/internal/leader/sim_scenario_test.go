package leader

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These tests have orders of events that random schedules find too rarely. In each, a disk loses
// acknowledged writes before a heartbeat has reported them, so metasrv's watermarks don't help.

// scenario is a calm simulation of three nodes, of which a leads. Each has an image of its disk.
type scenario struct {
	*simulation
	a, b, c *node
}

func runScenario(t *testing.T, script func(scenario)) {
	t.Helper()
	s := newCluster(1, 3, 1, map[string]int{})
	s.calm, s.leaseFree, s.tracing = true, true, true
	s.start()
	s.wait(3)
	s.takeImages()
	script(scenario{s, s.nodes[0], s.nodes[1], s.nodes[2]})
	s.heal()
	if s.violation != "" || s.acknowledged&s.setBack == 0 || s.acknowledged&^s.saved&^s.nodes[0].log.writes() != 0 {
		t.Errorf("%s%s. The saved writes are %v", s.trace.String(), s.violation, s.saved)
	}
}

func (s *simulation) wait(ticks int) {
	for range ticks {
		s.tick()
	}
}

func (s scenario) write(n *node) {
	s.clientWrite(n, false, func() {})
	s.wait(1)
}

// promote elects n after the lease of the old leader, which is cut off from metasrv.
func (s scenario) promote(n *node) {
	s.wait(int(leaseLength/tickInterval) + 1)
	s.metasrv.commit(func(next *metasrvpb.RegionConfig) {
		next.LeaderEpoch++
		next.LeaderReplicaId = n.replica
	})
	n.assign(n.replica, s.metasrv.config)
}

// The followers have followed the epoch already, but have not saved anything for it.
func TestLeaderIsPromotedAgainOnAnOldDisk(t *testing.T) {
	runScenario(t, func(s scenario) {
		s.a.noMetasrv, s.c.noMetasrv = true, true
		s.write(s.a)
		s.promote(s.c)
		s.wait(1)
		s.setBackDisk(s.c)
		s.c.noPeers, s.c.noMetasrv = true, false
		s.wait(1)
	})
}

// The leader commits the write because of an acknowledgement from before the disk went back.
func TestFollowerLosesAWriteBeforeItIsCommitted(t *testing.T) {
	runScenario(t, func(s scenario) {
		s.b.noPeers, s.c.noMetasrv = true, true
		s.write(s.a)
		s.c.noPeers = true
		s.setBackDisk(s.c)
		s.c.follow(s.a.leading.Follower(s.c.replica).Progress().Route, nil)
		s.b.noPeers = false
		s.wait(7)
		s.a.noMetasrv = true
		s.promote(s.c)
	})
}

// A replaced leader doesn't know which writes were acknowledged, so it can't verify a log.
func TestFollowerOnAnOldDiskMeetsAReplacedLeader(t *testing.T) {
	runScenario(t, func(s scenario) {
		s.a.noMetasrv, s.a.noPeers = true, true
		s.metasrv.markOutOfSync(s.c)
		s.promote(s.b)
		s.metasrv.markOutOfSync(s.a)
		s.wait(8)
		s.c.noMetasrv = true
		s.write(s.b)
		s.b.noMetasrv, s.b.noPeers = true, true
		s.setBackDisk(s.c)
		s.a.noPeers = false
		s.clientRead(s.a)
		s.promote(s.c)
	})
}

// The image has an entry that was never acknowledged, in the place of the leader's later write.
func TestLeaderOnAnOldDiskHasAnotherEntry(t *testing.T) {
	runScenario(t, func(s scenario) {
		s.a.noPeers = true
		s.write(s.a)
		s.a.image = new(s.a.disk)
		s.a.noMetasrv = true
		s.promote(s.b)
		s.a.noMetasrv, s.a.noPeers = false, false
		s.wait(10)
		s.b.noMetasrv = true
		s.promote(s.a)
		s.b.noMetasrv = false
		s.wait(3)
		s.a.noMetasrv = true
		s.write(s.a)
		s.setBackDisk(s.a)
		s.a.noMetasrv = false
		s.wait(20)
		if s.saved&s.acknowledged != 0 {
			t.Error("the region has lost a write that its followers had")
		}
	})
}

// The first write fails, and returns with the image of a. The image of b has another entry in its
// place. Only an entry of the acknowledging epoch makes the followers save that write.
func TestAbandonedWriteReturnsWithAnImage(t *testing.T) {
	runScenario(t, func(s scenario) {
		s.a.noPeers, s.a.noMetasrv = true, true
		s.write(s.a)
		s.a.image = new(s.a.disk)
		s.promote(s.b)
		s.a.noPeers = false
		s.wait(2)
		s.b.noMetasrv, s.c.noMetasrv = true, true
		s.write(s.b)
		s.b.image = new(s.b.disk)
		s.setBackDisk(s.a)
		s.a.noMetasrv = false
		s.promote(s.a)
		s.c.noMetasrv = false
		s.wait(5)
		s.a.noMetasrv, s.b.noMetasrv = true, true
		s.write(s.a)
		s.setBackDisk(s.b)
		s.b.noMetasrv, s.b.noPeers = false, true
		s.promote(s.b)
		s.b.noPeers = false
		s.wait(3)
	})
}
