package raftfsm_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv/kv"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/offline"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The tests of package offline are in this folder, so that they share its cluster fixture.
var (
	eventually = raftfsm.Eventually
	get        = raftfsm.Get
	key        = raftfsm.Key
	within     = raftfsm.Within
)

// newCluster starts members a, b, c, ….
func newCluster(t *testing.T, size int, kind logstore.Kind) *raftfsm.Fixture {
	c := raftfsm.NewFixture(t, t.TempDir(), kind, []string{"a", "b", "c"}[:size]...)
	for i := range size {
		c.Start(i)
	}
	return c
}

// stopped returns a stopped member that is alone on its network.
func stopped(id, dir string) offline.Member {
	return offline.Member{
		ID: id, RaftAddr: id + ":3003", DataDir: dir, Appliers: []state.Applier{kv.NewApplier()},
		Network: new(memnet.Net).Host(id),
	}
}

func at(id, addr string) raftfsm.Server { return raftfsm.Server{ID: id, RaftAddr: addr} }

func TestSetAddressesRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, logstore.Bolt)
		c.Leader()
		running := stopped("a", c.Folder(0))
		if _, err := running.SetAddresses(c.Servers()); err == nil || !strings.Contains(err.Error(), "is locked") {
			t.Errorf("the addresses of a running member were changed (error: %v)", err)
		}
		for i := range c.Servers() {
			c.Stop(i)
		}
		exchanged := []raftfsm.Server{at("a", "b:3003"), at("b", "a:3003"), at("c", "c:3003")}
		for want, members := range map[string][]raftfsm.Server{"add c=c:3003": c.Servers()[:2], "a, b exchange": exchanged} {
			if _, err := running.SetAddresses(members); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("with %v: %v, want %q", members, err, want)
			}
		}
		handedOn := []raftfsm.Server{at("a", "b:3003"), at("b", "new:3003"), at("c", "c:3003"), at("later", "d:3003")}
		want := []raftfsm.AddressChange{{ID: "a", From: "a:3003", To: "b:3003"}, {ID: "b", From: "b:3003", To: "new:3003"}, {ID: "c", From: "c:3003", To: "c:3003"}}
		if changes, err := running.SetAddresses(handedOn); err != nil || !slices.Equal(changes, want) {
			t.Errorf("one gets the address of another one, which moves: %v, %v", changes, err)
		}
	})
}
