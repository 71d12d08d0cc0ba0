package server

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// refuseClients makes a member refuse client writes from now on. It still executes the commands of
// its duties.
func (m *testMemberServer) refuseClients(why error) {
	refuses := func(p state.Proposal) error {
		if p.PlannedTerm != 0 {
			return nil
		}
		return why
	}
	m.node.refuses.Store(&refuses)
}

// lockFor opens a holder with a time to live of 10 s, and takes a lock for it.
func (m *testMemberServer) lockFor(t *testing.T, name string) uint64 {
	t.Helper()
	h, err := m.locks().OpenHolder(timeout(t), &metasrvpb.OpenHolderRequest{TtlMs: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.locks().Lock(timeout(t), &metasrvpb.LockRequest{Name: []byte(name), Holder: h.GetHolder()}); err != nil {
		t.Fatal(err)
	}
	return h.GetHolder()
}

// While writes are refused, a renewed holder must keep its lock, and a silent holder must lose it.
func TestRefusedWritesCostNoLiveHolderItsLock(t *testing.T) {
	for _, why := range []*metasrv.Error{metasrv.ErrDiskFull, metasrv.ErrOverloaded, metasrv.ErrStatesDiffer} {
		t.Run(why.Reason, func(t *testing.T) {
			simulateLeader(t, func(t *testing.T, m *testMemberServer) {
				live, silent := m.lockFor(t, "live"), m.lockFor(t, "silent")
				m.refuseClients(why)
				for range 6 { // together more than twice the time to live
					m.node.Advance(4 * time.Second)
					r, err := m.locks().KeepHolder(timeout(t), &metasrvpb.KeepHolderRequest{Holder: live})
					if err != nil || r.GetTtlMs() != 10_000 {
						t.Fatalf("renewed with %v, %v", r, err)
					}
				}
				eventually(t, "the silent holder has expired", func() bool { return len(m.claims(t, "silent")) == 0 })
				if len(m.claims(t, "live")) != 1 {
					t.Error("a renewed holder lost its lock")
				}
				_, err := m.locks().KeepHolder(timeout(t), &metasrvpb.KeepHolderRequest{Holder: silent})
				if got := refusalOf(err).Reason; got != metasrv.ErrHolderNotFound.Reason {
					t.Errorf("the silent holder was renewed: %v", err)
				}

				m.node.refuses.Store(nil)
				m.node.Advance(11 * time.Second)
				eventually(t, "a holder that falls silent afterwards expires", func() bool { return len(m.claims(t, "live")) == 0 })
			})
		})
	}
}

// A caller that waits for a lock must keep its place while writes are refused.
func TestRefusedWritesCostNoCallerItsPlace(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		first := m.lockFor(t, "x")
		got := make(chan error, 1)
		go func() {
			_, err := m.locks().Lock(timeout(t), &metasrvpb.LockRequest{Name: []byte("x"), ExpireSecs: 1})
			got <- err
		}()
		eventually(t, "the second caller is in line", func() bool { return len(m.claims(t, "x")) == 2 })
		m.refuseClients(metasrv.ErrDiskFull)
		var renewals atomic.Int64
		count := func() { renewals.Add(1) }
		m.node.onBarrier.Store(&count)
		eventually(t, "the second caller is renewed or gone", func() bool { return renewals.Load() > 0 || len(got) > 0 })
		m.node.onBarrier.Store(nil)
		m.node.refuses.Store(nil)
		if _, err := m.locks().Unlock(timeout(t), &metasrvpb.UnlockRequest{Name: []byte("x"), Holder: first}); err != nil {
			t.Fatal(err)
		}
		if err := <-got; err != nil {
			t.Errorf("the second caller did not get the lock: %v", err)
		}
	})
}

// A member that is no longer the metasrv leader must not renew holders. The new metasrv leader may
// have given the lock to another holder.
func TestDeposedLeaderRenewsNobody(t *testing.T) {
	m := startLeader(t)
	holder := m.lockFor(t, "x")
	m.refuseClients(metasrv.ErrDiskFull)
	deposed := func() { m.node.follow(otherMember()) }
	m.node.onBarrier.Store(&deposed)
	_, err := m.locks().KeepHolder(timeout(t), &metasrvpb.KeepHolderRequest{Holder: holder})
	if refusalOf(err).Reason != "NOT_LEADER" {
		t.Errorf("a renewal without a proof of the leadership: %v", err)
	}
}
