package datanode

import (
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The cases are the conditions of heartbeat/LEASE_FREE.md.
func TestRequestsWithoutALease(t *testing.T) {
	for name, c := range map[string]struct {
		lease       client.LeaseStatus
		follower    func(Position) (*Ack, error)
		write, read error
	}{
		"all conditions hold":      {expired, storing(1), nil, nil},
		"a follower is away":       {expired, away, ErrFollowerFailed, metasrv.ErrNoLease},
		"the leader has restarted": {client.LeaseStatus{Leads: true}, storing(1), metasrv.ErrNoLease, metasrv.ErrNoLease},
		"the lease was withheld":   {client.LeaseStatus{Leads: true, Granted: true}, storing(1), metasrv.ErrNoLease, nil},
		"a follower has restarted": {expired, storing(2), metasrv.ErrOutcomeUnknown, metasrv.ErrNoLease},
		"the table needs a lease":  {client.LeaseStatus{Leads: true, Granted: true, Required: true}, storing(1), metasrv.ErrNoLease, metasrv.ErrNoLease},
	} {
		try := func(what string, request func(*world) error, want error) {
			simulate(t, func(w *world) {
				w.promote(configWith(2, 1, inSync()))
				w.locked(func() { w.lease, w.follower = c.lease, c.follower })
				w.want(name+": "+what, request(w), want)
			})
		}
		try("write", func(w *world) error { return w.write() }, c.write)
		try("read", (*world).read, c.read)
	}
}

func TestLeaseEndsDuringAWrite(t *testing.T) {
	simulate(t, func(w *world) {
		w.m.cfg.RequireLease = true
		w.promote(configWith(2, 1, inSync()))
		w.want("with a lease", w.write(), nil)
		w.want("at its end", w.write(func() { w.locked(func() { w.lease = expired }) }), metasrv.ErrOutcomeUnknown)
		w.want("read", w.read(), metasrv.ErrNoLease)
	})
}

func TestReplacedLeaderAcknowledgesNoEmptyWrite(t *testing.T) {
	for _, result := range []error{nil, ErrExists} {
		simulate(t, func(w *world) {
			w.promote(configWith(2, 1, inSync()))
			w.locked(func() {
				w.lease, w.follower = expired, func(Position) (*Ack, error) { return nil, &InvalidRouteError{LeaderEpoch: 3} }
			})
			w.wantInvalidRoute("write", w.m.Write(w.t.Context(), routeIn(2), func(Append) error { return result }))
		})
	}
}

func TestFollowRefusesOldEpochs(t *testing.T) {
	simulate(t, func(w *world) {
		follow := func(epoch uint64) error {
			_, err := w.m.Follow(w.t.Context(), routeIn(epoch), func() error { return nil })
			return err
		}
		w.promote(configWith(2, 1))
		w.wantInvalidRoute("its own epoch", follow(2))
		w.want("a later epoch", follow(4), nil)
		w.wantInvalidRoute("an earlier epoch", follow(3))
		w.wantInvalidRoute("a write", w.write())
		w.want("a late promotion", w.tryPromote(configWith(3, 9)), ErrStaleEpoch)
	})
}

func TestFollowRefusesABatchForAnotherProcess(t *testing.T) {
	simulate(t, func(w *world) {
		follow := func(incarnation uint64) error {
			route := routeIn(1)
			route.FollowerIncarnation = incarnation
			_, err := w.m.Follow(w.t.Context(), route, func() error { return nil })
			return err
		}
		w.want("another process", follow(w.Incarnation()+1), metasrv.ErrNotReady)
		w.want("this process", follow(w.Incarnation()), nil)
	})
}

func TestLateDrop(t *testing.T) {
	simulate(t, func(w *world) {
		w.promote(configWith(2, 1))
		for _, c := range []struct {
			replica, epoch uint64
			want           error
		}{{9, 2, ErrNotFound}, {1, 1, ErrStaleEpoch}, {1, 2, nil}, {1, 2, nil}} {
			drop := &metasrvpb.DropRegion{RegionId: testRegion, ReplicaId: c.replica, LeaderEpoch: c.epoch, ConfVersion: 1}
			w.want(drop.String(), w.m.Instruct(w.t.Context(), &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: drop}}), c.want)
			if _, kept := w.State(testRegion); kept != (c.want != nil) {
				w.t.Errorf("after %v, the replica is there: %t", drop, kept)
			}
		}
	})
}

// The predecessor may have acknowledged all that a new leader has, or nothing of it.
func TestReadsNeedWhatANewLeaderHas(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = endingAt(Position{1, 4})
		w.promote(configWith(2, 1, inSync()))
		if index, err := w.m.ReadIndex(w.t.Context(), routeIn(2), 2); index != 5 || err != nil {
			w.t.Errorf("the read index is %d, %v", index, err)
		}
		w.want("read", w.read(), ErrFollowerFailed)
	})
}

// A follower has more entries of the leader's epoch, so the leader's folder is an old copy.
func TestSetBackLeaderGivesUp(t *testing.T) {
	simulate(t, func(w *world) {
		w.follower = endingAt(Position{2, 6})
		w.promote(configWith(2, 1, inSync()))
		w.wantInvalidRoute("write", w.write())
		if !w.m.Report().RegionStats[0].GetDemoted() || w.tryPromote(configWith(2, 2)) == nil {
			w.t.Error("it still leads")
		}
		w.promote(configWith(3, 2))
		w.want("a later epoch", w.m.CheckWrite(w.t.Context(), routeIn(3)), nil)
	})
}

// A leader of a release sends no stamp, so only its epoch shows that it belongs to a restored copy.
func TestFollowerRefusesEpochOfUnannouncedRestore(t *testing.T) {
	simulate(t, func(w *world) {
		_, err := w.m.Follow(w.t.Context(), routeIn(1<<30), func() error { return errAway })
		w.want("the request", err, metasrv.ErrNotReady)
		if epoch := w.m.state(testRegion).Epoch; epoch != 1 {
			t.Errorf("the replica has epoch %d, want 1", epoch)
		}
	})
}

// The replica has entry 5 of epoch 2, and its leader is unverified.
func TestFollowRefusesAContradictingLog(t *testing.T) {
	simulate(t, func(w *world) {
		w.locked(func() { w.state.Epoch, w.state.LogEnd = 2, Position{2, 5} })
		follow := func(inherited Position) error {
			route := routeIn(2)
			route.Forks = []*metasrvpb.Fork{{LeaderEpoch: 2, LogEpoch: inherited.Epoch, LogSequence: inherited.Seq}}
			_, err := w.m.Follow(w.t.Context(), route, func() error { return nil })
			return err
		}
		refusal := ToGRPC(follow(Position{1, 5}))
		w.wantInvalidRoute("a leader with an older entry 5", refusal)
		w.want("a leader that must learn of the longer log", follow(Position{1, 4}), nil)
		w.want("a leader that has only restarted", follow(Position{2, 7}), nil)

		w.locked(func() {
			w.state.Epoch = 1
			w.follower = func(Position) (*Ack, error) { return nil, refusal }
		})
		w.promote(configWith(2, 1, inSync()))
		if w.m.region(testRegion).checkNotResigned(2) == nil {
			w.t.Error("a leader that gets this refusal doesn't resign")
		}
	})
}
