package heartbeat

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusalEndsWhenTheNodeRegisters(t *testing.T) {
	c := newCluster(t)
	wrong := firstBeat(1, 1)
	wrong.Peer.Addr = ":4001"
	_, err := c.session(t).HandleBeat(t.Context(), wrong)
	if got := c.tracker.Refusals(time.Now()); err == nil || len(got) != 1 || got[0] != (Refusal{Node: 1, Addr: ":4001", Reason: err.Error()}) {
		t.Fatalf("after the error %v, the refusals are %+v", err, got)
	}
	mustBeat(t, c.session(t), firstBeat(1, 2))
	if got := c.tracker.Refusals(time.Now()); len(got) > 0 {
		t.Errorf("the refusals are still %+v", got)
	}
}

func TestRefusalOfAWaitingProcessEndsSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first := c.run(t, 1)
		rehearsing := firstBeat(2, 1)
		rehearsing.Rehearsal = new(true)
		_, duplicateErr := c.session(t).HandleBeat(t.Context(), firstBeat(1, 2))
		_, rehearsalErr := c.session(t).HandleBeat(t.Context(), rehearsing)
		if err := first.end(); err != nil || duplicateErr == nil || rehearsalErr == nil {
			t.Fatalf("the errors are %v, %v and %v", err, duplicateErr, rehearsalErr)
		}
		if got := c.tracker.Refusals(time.Now()); len(got) != 2 || !got[0].IsDuplicate || !got[1].Waits {
			t.Errorf("at first, the refusals are %+v", got)
		}
		if got := c.tracker.Refusals(time.Now().Add(time.Minute)); len(got) != 1 || got[0].Node != 1 {
			t.Errorf("after a minute, the refusals are %+v", got)
		}
		if got := c.tracker.Refusals(time.Now().Add(10 * time.Minute)); len(got) != 0 {
			t.Errorf("after ten minutes, the refusals are %+v", got)
		}
	})
}

func TestRefusalsAreBoundedAndPrintable(t *testing.T) {
	c := newCluster(t)
	for id := range uint64(1500) {
		wrong := firstBeat(id+1, 1)
		wrong.Peer.Addr = "\x1b" + strings.Repeat("a", 1000)
		if _, err := c.session(t).HandleBeat(t.Context(), wrong); err == nil {
			t.Fatal("the node was accepted")
		}
	}
	if got := c.tracker.Refusals(time.Now()); len(got) != 1000 || got[0].Addr != "?"+strings.Repeat("a", 399) {
		t.Errorf("there are %d refusals, such as %+v", len(got), got[0])
	}
}
