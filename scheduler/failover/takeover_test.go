package failover

import (
	"fmt"
	"testing"
	"time"
)

type takeoverList struct {
	Observer
	all []Takeover
}

func (l *takeoverList) TookOver(t Takeover) { l.all = append(l.all, t) }

func TestFailoverOf10000RegionsIsOneTakeover(t *testing.T) {
	start(t, 2, func(t *testing.T, c *cluster) {
		list := &takeoverList{}
		c.f.Observer = list
		for i := range 20 {
			c.CreateTable(fmt.Sprint("t", i), 500, 1, 2)
		}
		c.beat(25*time.Second, 1, 2)
		for range 30 {
			c.beat(time.Second, 2)
			if _, err := c.f.runRound(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if len(list.all) != 1 {
			t.Fatalf("there are %d takeovers", len(list.all))
		}
		if got := list.all[0]; got.Node != 1 || got.Cause != NodeSilent || got.Elected != 10_000 || got.Leading != 10_000 || len(got.Tables) != 20 {
			t.Errorf("the takeover is %+v", got)
		}
	})
}
