package lock_test

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/lock"
)

// A refused renewal must count for one time to live. It must not count if a command is about to
// remove the holder.
func TestRefusedRenewals(t *testing.T) {
	c := newCluster()
	a, b := must[uint64](t)(c.open()), must[uint64](t)(c.open())
	var r lock.Renewals
	c.Advance(ttl)
	if !r.RenewInMemory(c.View(), a, c.Now()) {
		t.Fatal("a renewal in time doesn't count")
	}
	c.Advance(time.Second)
	uses := r.Expire(c.View(), 0, c.Now())
	if len(uses) != 1 || uses[0].Holder != b {
		t.Fatalf("expired are %v, want holder %d", uses, b)
	}
	if r.RenewInMemory(c.View(), b, c.Now()) {
		t.Error("a holder was renewed that a command is about to remove")
	}
	if n := must[uint64](t)(c.expire(uses)); n != 1 {
		t.Errorf("%d holders were removed", n)
	}
	c.Advance(ttl)
	uses = r.Expire(c.View(), 0, c.Now())
	if len(uses) != 1 || uses[0].Holder != a {
		t.Fatalf("expired are %v, want holder %d", uses, a)
	}
	if err := c.keep(a); err != nil { // the log executes the renewal before the command
		t.Fatal(err)
	}
	if !r.RenewInMemory(c.View(), a, c.Now()) {
		t.Error("a renewal doesn't count, although the command can't remove the holder")
	}
	if n := must[uint64](t)(c.expire(uses)); n != 0 {
		t.Errorf("%d holders were removed that were renewed", n)
	}
}
