package raftfsm

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// corruptingApplier executes the commands of kv, but stores a wrong value under one key, as broken
// memory would.
type corruptingApplier struct {
	state.Applier
	value string
}

func (f corruptingApplier) Apply(tx state.Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error) {
	result, err := f.Applier.Apply(tx, kind, payload)
	if _, ok := tx.Get("kv/fault"); ok && err == nil {
		tx.Put("kv/fault", []byte(f.value))
	}
	return result, err
}

// withFaults makes some members store wrong values.
func withFaults(values map[int]string) func(*cluster) {
	return func(c *cluster) {
		c.timing.Compare = 50 * time.Millisecond
		c.configure = func(i int, cfg *Config) {
			if value, ok := values[i]; ok {
				cfg.Appliers = []state.Applier{corruptingApplier{kv.NewApplier(), value}}
			}
		}
	}
}

// Rule 13: a member stops if a majority contradicts its state, and says what to do. The others go
// on.
func TestMemberWithAnotherStateEnds(t *testing.T) {
	for bad := range 3 { // one of them is the metasrv leader
		t.Run(string(rune('a'+bad)), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { memberWithAnotherStateEnds(t, bad) })
		})
	}
}

func memberWithAnotherStateEnds(t *testing.T, bad int) {
	c := newCluster(t, 3, withFaults(map[int]string{bad: "wrong"}))
	_, leader := c.leader()
	if _, err := put(within(t, 10*time.Second), leader, "fault", "right"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the member with another state ends", func() bool { return c.nodes[bad].Err() != nil })
	for _, part := range []string{"majority", "member " + c.servers[bad].ID, "Keep its data folder", "new id"} {
		if err := c.nodes[bad].Err(); !strings.Contains(err.Error(), part) {
			t.Errorf("it does not say %q: %v", part, err)
		}
	}
	c.stop(bad)
	eventually(t, "the others take writes", func() bool {
		_, leader := c.leader()
		_, err := put(within(t, 10*time.Second), leader, "after", "1")
		return err == nil
	})
	for i, n := range c.nodes {
		if i != bad && n.Err() != nil {
			t.Errorf("member %s ended too: %v", c.servers[i].ID, n.Err())
		}
	}
}

// Rule 13: if no majority agrees on a state, writes stop, reads go on, and no member stops.
func TestWritesStopWhereNoMajorityAgrees(t *testing.T) {
	synctest.Test(t, writesStopWhereNoMajorityAgrees)
}

func writesStopWhereNoMajorityAgrees(t *testing.T) {
	c := newCluster(t, 3, withFaults(map[int]string{0: "x", 1: "y"}))
	_, leader := c.leader()
	if _, err := put(within(t, 10*time.Second), leader, "fault", "z"); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		eventually(t, "every member notices", func() bool { return n.Status().Split != "" })
	}
	_, leader = c.leader()
	_, err := put(within(t, 10*time.Second), leader, "after", "1")
	if !errors.Is(err, metasrv.ErrStatesDiffer) || !strings.Contains(err.Error(), "Keep all data folders") || strings.Count(err.Error(), " on ") < 3 {
		t.Errorf("a write was answered with %v; want a refusal that names the three states and says what to do", err)
	}
	if _, err := leader.Barrier(within(t, 10*time.Second)); err != nil {
		t.Errorf("reads: %v", err)
	}
	for i, n := range c.nodes {
		if n.Err() != nil {
			t.Errorf("member %s ended: %v", c.servers[i].ID, n.Err())
		}
	}
	// Members can still be replaced, because that is how an operator repairs the cluster.
	gone := c.servers[1].ID
	if leader == c.nodes[1] {
		gone = c.servers[2].ID
	}
	if _, err := leader.RemoveMember(within(t, 10*time.Second), gone, RemoveMemberOptions{Force: true, Shrink: true}, MemberChangeOptions{}); err != nil {
		t.Errorf("member %s was not removed: %v", gone, err)
	}
	if _, recorded := machine.RemovedMember(leader.View(), gone); !recorded {
		t.Errorf("that member %s was removed is not recorded", gone)
	}
	// A member that gets no responses has learned nothing new.
	c.stop(1)
	c.stop(2)
	time.Sleep(10 * time.Second) // simulated: many comparisons
	if c.nodes[0].Status().Split == "" {
		t.Error("writes are allowed again because nobody answers")
	}
}

// Two members with different states wait for the third one to decide. Then the wrong member stops,
// and writes are allowed again.
func TestThirdMemberDecides(t *testing.T) { synctest.Test(t, thirdMemberDecides) }

func thirdMemberDecides(t *testing.T) {
	c := newCluster(t, 3, withFaults(map[int]string{1: "wrong"}))
	c.leader()
	c.stop(2)
	eventually(t, "the write is done", func() bool {
		_, leader := c.leader()
		_, err := put(within(t, 10*time.Second), leader, "fault", "right")
		return err == nil
	})
	eventually(t, "writes stop", func() bool {
		_, leader := c.leader()
		_, err := put(within(t, 10*time.Second), leader, "after", "1")
		return errors.Is(err, metasrv.ErrStatesDiffer)
	})
	c.start(2)
	eventually(t, "the wrong member ends", func() bool { return c.nodes[1].Err() != nil })
	c.stop(1)
	eventually(t, "writes are allowed again", func() bool {
		_, leader := c.leader()
		_, err := put(within(t, 10*time.Second), leader, "after", "1")
		return err == nil
	})
}

// Members compare their states during writes, over many indexes, and find no difference.
func TestEqualMembersAgree(t *testing.T) { synctest.Test(t, equalMembersAgree) }

func equalMembersAgree(t *testing.T) {
	c := newCluster(t, 3, withFaults(nil))
	c.putMany(0, 3*statecheck.HashInterval)
	for _, n := range c.nodes {
		eventually(t, "the states are compared", func() bool { return n.Status().ComparedIndex > statecheck.HashInterval })
		if n.Err() != nil || n.StateDivergence() != "" {
			t.Errorf("found %v, %q", n.Err(), n.StateDivergence())
		}
	}
}
