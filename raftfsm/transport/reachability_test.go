package transport

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Entries for a member that does not respond wait for its next response, however long that takes.
// Then they are sent at once.
func TestEntriesWaitForTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReachability()
		var leads atomic.Bool
		leads.Store(true)
		r.setReplicatesToFunc(func(raft.ServerID, uint64) bool { return leads.Load() })
		r.awaitReachable("b", 1) // it has not failed yet
		r.record("b", errors.New("no route"))
		sent := make(chan time.Time, 1)
		send := func() {
			go func() {
				r.awaitReachable("b", 1)
				sent <- time.Now()
			}()
		}
		send()
		time.Sleep(time.Hour)
		if len(sent) != 0 {
			t.Fatal("entries were sent to a member that doesn't answer")
		}
		back := time.Now()
		r.record("b", nil)
		if at := <-sent; at != back {
			t.Errorf("entries were sent %s after the member was back", at.Sub(back))
		}
		r.awaitReachable("b", 1)

		r.record("b", errors.New("no route"))
		send()
		synctest.Wait()
		leads.Store(false)
		<-sent // in a term that is over, nothing waits
		leads.Store(true)
		send()
		synctest.Wait()
		r.close()
		<-sent
	})
}

// A heartbeat differs from a message with entries or a commit index.
func TestHeartbeatsAreKnown(t *testing.T) {
	if !isHeartbeat(&raft.AppendEntriesRequest{Term: 3}) || isHeartbeat(&raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2}) {
		t.Error("a heartbeat was taken for entries, or entries for a heartbeat")
	}
}
