package datanode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFollowerLeavesSoonAfterASlowWrite(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1, inSync()))
		w.locked(func() { w.follower = endingAt(Position{1, 5}) })
		w.want("write", w.write(func() { time.Sleep(5 * time.Minute) }), ErrFollowerFailed)
		w.wantAsked(0, "[[1]]")
		w.want("before the result", w.write(), ErrFollowerFailed)
		w.m.HandleInSyncResult(&metasrvpb.InSyncResult{RegionId: testRegion, ReplicaId: 1, LeaderEpoch: 2, ConfVersion: 2, InSyncReplicaIds: []uint64{1}})
		w.want("after the result", w.write(), nil)
	})
}

func TestWritesDoNotWaitForTheQueueOfInstructions(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = away
		w.promote(configWith(2, 2, inSync()))
		queue := func(replica, epoch, conf uint64) {
			config := configWith(epoch, conf)
			config.LeaderReplicaId = replica
			w.m.HandleQueuedInstruction(&metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_PromoteRegion{
				PromoteRegion: &metasrvpb.PromoteRegion{ReplicaId: replica, Config: config},
			}})
		}
		queue(1, 2, 1)
		w.want("after an older configuration", w.write(), ErrFollowerFailed)
		queue(1, 3, 3)
		w.want("after one of another epoch", w.write(), ErrFollowerFailed)
		queue(9, 2, 3)
		w.want("after one for another replica", w.write(), ErrFollowerFailed)
		queue(1, 2, 3)
		w.want("after the next configuration", w.write(), nil)
	})
}

// A dead follower stays electable until the next write, which hardly waits for it.
func TestDeadFollowerOfAnIdleRegion(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1, inSync()))
		w.locked(func() { w.follower = away })
		w.wantAsked(time.Minute, "[]")
		go func() { _ = w.write() }()
		w.wantAsked(monitorInterval+time.Millisecond, "[[1]]")
	})
}

// Without the follower, nobody could take over.
func TestFullDiskKeepsFollowersInSync(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = away
		w.promote(configWith(2, 1, inSync()))
		w.locked(func() { w.diskErr = ErrDiskNotWritable })
		w.wantAsked(time.Minute, "[]")
		w.locked(func() { w.diskErr = nil })
		w.wantAsked(time.Second, "[[1]]")
	})
}

// A leader that isn't reported gets its configuration only with OpenRegion.
func TestFullDiskBringsFollowersBack(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1, inSync()))
		w.locked(func() { w.diskErr = ErrDiskNotWritable })
		w.want("open", w.m.open(&metasrvpb.OpenRegion{ReplicaId: 1, Config: configWith(2, 2, &metasrvpb.ReplicaConfig{ReplicaId: 2})}), nil)
		w.wantAsked(time.Second, "[[1 2]]")
	})
}

func TestReplicaIsStoredBeforeItIsFilled(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1))
		w.locked(func() { w.diskErr = ErrDiskNotWritable })
		w.want("promotion", w.tryPromote(configWith(2, 2, &metasrvpb.ReplicaConfig{ReplicaId: 2, Learner: true})), ErrDiskNotWritable)
		if w.wantAsked(time.Minute, "[]"); w.progress.Route != nil {
			w.t.Error("the leader has sent data")
		}
	})
}

// Replica 3 is the predecessor, which may have acknowledged entry 5.
func TestFollowerJoinsOnlyWithInheritedWrites(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = endingAt(Position{1, 4})
		w.promote(configWith(2, 1, &metasrvpb.ReplicaConfig{ReplicaId: 2, Learner: true}, &metasrvpb.ReplicaConfig{ReplicaId: 3, InSync: true}))
		w.wantAsked(time.Minute, "[[1]]")
	})
}

func TestJoining(t *testing.T) {
	for _, c := range []struct {
		learner bool
		backlog uint64
		atOnce  string
	}{{true, 5, "[[1 2]]"}, {false, 0, "[]"}} {
		simulate(t, func(w *world) {
			w.promote(configWith(2, 1, &metasrvpb.ReplicaConfig{ReplicaId: 2, Learner: c.learner}))
			w.want("write", w.write(), nil)
			if synctest.Wait(); w.progress.Backlog != c.backlog {
				w.t.Errorf("the copy limit applies up to entry %d, want %d", w.progress.Backlog, c.backlog)
			}
			w.wantAsked(monitorInterval+time.Millisecond, c.atOnce)
			w.wantAsked(time.Second, "[[1 2]]")
			w.locked(func() { w.follower = away })
			w.want("a write before the result", w.write(), ErrFollowerFailed)
		})
	}
}

// The follower has the log, but the leader wants to tell it more, such as the outcome of a write.
func TestFollowerJoinsOnlyAfterAProbeThatWasNotAwaited(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1, &metasrvpb.ReplicaConfig{ReplicaId: 2, Learner: true}))
		w.locked(func() { w.latency = 3 * monitorInterval / 2 })
		n := &Node[Replica]{manager: w.m}
		w.want("the wait for the required followers", n.AwaitFollowers(t.Context(), testRegion), nil)
		w.wantAsked(monitorInterval+time.Millisecond, "[]")
		w.wantAsked(time.Second, "[[1 2]]")
	})
}

// metasrv may commit the join, so writes must go on waiting for the follower.
func TestLateResultDoesNotCancelTheNextJoin(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = away
		w.promote(configWith(2, 1, inSync()))
		w.wantAsked(time.Minute, "[[1]]")
		w.promote(configWith(2, 2, &metasrvpb.ReplicaConfig{ReplicaId: 2}))
		w.locked(func() { w.follower = storing(1) })
		w.wantAsked(time.Minute, "[[1] [1 2]]")
		w.m.HandleInSyncResult(&metasrvpb.InSyncResult{
			RegionId: testRegion, ReplicaId: 1, LeaderEpoch: 2, ConfVersion: 2, InSyncReplicaIds: []uint64{1},
			Change: &metasrvpb.InSyncChange{RegionId: testRegion, ReplicaId: 1, LeaderEpoch: 2, ConfVersion: 1, InSyncReplicaIds: []uint64{1}},
		})
		w.locked(func() { w.follower = away })
		w.want("a write without the joining follower", w.write(), ErrFollowerFailed)
	})
}

// A follower that is created late stalls. metasrv refuses changes until the table is committed.
func TestRefusalDuringCreationEndsTheRequest(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower, w.lease = away, client.LeaseStatus{Leads: true}
		w.promote(configWith(2, 1, inSync()))
		w.wantAsked(time.Minute, "[[1]]")
		w.m.HandleInSyncResult(&metasrvpb.InSyncResult{RegionId: testRegion, ReplicaId: 1, Refused: "not public"})
		w.wantAsked(time.Minute, "[[1] [1]]")
	})
}

func TestStoppedFollowerDoesNotRejoinAnIdleRegion(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1, inSync()))
		w.promote(configWith(2, 2, &metasrvpb.ReplicaConfig{ReplicaId: 2}))
		w.locked(func() { w.follower = away })
		w.wantAsked(time.Minute, "[]")
	})
}

// The leader alone writes faster than the follower responds.
func TestFollowerJoinsABusyRegion(t *testing.T) {
	simulate(t, func(w *world) {
		w.latency = 30 * time.Millisecond
		w.promote(configWith(2, 1, &metasrvpb.ReplicaConfig{ReplicaId: 2}))
		for range 300 {
			w.want("write", w.write(func() { time.Sleep(7 * time.Millisecond) }), nil)
		}
		w.wantAsked(0, "[[1 2]]")
	})
}

// The follower is one write behind at each check, and the leader is promoted again before each
// write.
func TestRepeatedInstructionDoesNotCancelAJoin(t *testing.T) {
	simulate(t, func(w *world) {
		w.latency = 60 * time.Millisecond
		config := configWith(2, 1, &metasrvpb.ReplicaConfig{ReplicaId: 2})
		time.Sleep(monitorInterval - w.latency/2)
		for range 20 {
			w.promote(config)
			w.want("write", w.write(), nil)
			time.Sleep(monitorInterval / 2)
		}
		w.wantAsked(0, "[[1 2]]")
	})
}

func TestWritesDoNotWaitAfterAFailedJoin(t *testing.T) {
	follower := &metasrvpb.ReplicaConfig{ReplicaId: 2}
	for name, fail := range map[string]func(*world){
		"a newer configuration": func(w *world) { w.promote(configWith(2, 2, follower)) },
		"a refusal": func(w *world) {
			w.m.HandleInSyncResult(&metasrvpb.InSyncResult{RegionId: testRegion, ReplicaId: 1, LeaderEpoch: 2, ConfVersion: 1})
		},
	} {
		simulate(t, func(w *world) {
			w.promote(configWith(2, 1, follower))
			w.wantAsked(time.Second+time.Millisecond, "[[1 2]]")
			w.locked(func() { w.follower = away })
			fail(w)
			began := time.Now()
			if w.want(name, w.write(), nil); time.Since(began) > 0 {
				w.t.Errorf("a write after %s waits for the follower", name)
			}
		})
	}
}
