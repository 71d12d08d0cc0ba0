package raftfsm

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// Rule 1: all initial members bootstrap a cluster together, as soon as the last of them has
// started.
func TestInitialMembersWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range 3 {
			c.stop(i)
			if err := os.RemoveAll(c.folder(i)); err != nil {
				t.Fatal(err)
			}
		}
		c.start(0)
		c.start(1)
		time.Sleep(time.Minute)
		for i := range 2 {
			if _, leads := c.nodes[i].Leadership(); leads || c.nodes[i].ClusterID() != 0 {
				t.Errorf("member %s has bootstrapped a cluster without member c", c.servers[i].ID)
			}
			if w := c.nodes[i].Status().Waiting; !strings.Contains(w, "c at c:3003 does not answer") || !c.nodes[i].Status().InitialMemberSilent {
				t.Errorf("member %s waits for %q", c.servers[i].ID, w)
			}
		}
		began := time.Now()
		c.start(2)
		c.leader()
		if took := time.Since(began); took > 1500*time.Millisecond {
			t.Errorf("the cluster was there %s after its last initial member", took)
		}
		eventually(t, "all are of one cluster", func() bool {
			id := c.nodes[0].ClusterID()
			return id != 0 && c.nodes[1].ClusterID() == id && c.nodes[2].ClusterID() == id
		})
	})
}

// An initial member that was missing when the others began is admitted if its folder is still the
// folder that they know.
func TestInitialMemberThatMissedTheBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		c.stop(2)
		c.undoBootstrap(2, c.nodes[0].storage.file.InitialNonces["c"])
		n := c.start(2)
		eventually(t, "it follows the others", func() bool { return n.ClusterID() == c.nodes[0].ClusterID() })
	})
}

// Only a majority can replace a member. Without a majority, the advice to remove the member would
// not help.
func TestAdviceWhereNoMajorityHasData(t *testing.T) {
	for _, test := range []struct {
		name     string
		stopped  []int
		want     string
		unwanted string
	}{
		{"a majority has data", []int{1}, "metactl member remove b; then metactl member add NEW-ID", "metasrv recover"},
		{"one member has", []int{1, 2}, "only member a of a, b, c answers with data. " +
			"Start the others with their data folders, then replace member b. If their data is lost for ever, see: metasrv recover --help", "metactl member remove"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.leader()
				eventually(t, "all know the cluster", func() bool { return c.nodes[0].ClusterID() != 0 && c.nodes[2].ClusterID() != 0 })
				for _, i := range test.stopped {
					c.stop(i)
				}
				if err := os.RemoveAll(c.folder(1)); err != nil {
					t.Fatal(err)
				}
				n, err := Open(c.config(1))
				if err == nil {
					_ = n.Close(t.Context())
					t.Fatal("a member whose data is lost has started")
				}
				if !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), test.unwanted) {
					t.Errorf("says %q, want %q in it, without %q", err, test.want, test.unwanted)
				}
			})
		})
	}
}

// undoBootstrap resets the folder of a stopped member to its content before the bootstrap, which is
// only the nonce.
func (c *cluster) undoBootstrap(i int, nonce uint64) {
	c.t.Helper()
	if err := os.RemoveAll(c.folder(i)); err != nil {
		c.t.Fatal(err)
	}
	if err := os.MkdirAll(c.folder(i), 0o700); err != nil {
		c.t.Fatal(err)
	}
	f, err := openMemberFile(c.folder(i))
	if err != nil {
		c.t.Fatal(err)
	}
	f.Nonce = nonce
	if err := f.save(); err != nil {
		c.t.Fatal(err)
	}
}

// A late initial member bootstraps the same cluster as the others, or none. If the folder of
// another initial member was replaced meanwhile, the late initial member waits until that folder is
// put back.
func TestLateInitialMemberCreatesNoOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		a := c.nodes[0]
		c.stop(1)
		c.stop(2)
		c.undoBootstrap(2, a.storage.file.InitialNonces["c"])
		// Member b responds like a new member, because it has not heard yet that its data is lost.
		replaced := &peerpb.Response{History: &peerpb.HistoryResponse{MemberId: "b", Nonce: 1, Founders: a.bootstrap.initialMembers()}}
		listener, err := c.net.Host("b:3003").Listen("b:3003")
		if err != nil {
			t.Fatal(err)
		}
		b := peernet.NewMux(c.net.Host("b:3003"), listener, "b:3003", func(conn net.Conn) {
			peernet.Serve(t.Context(), conn, func(context.Context, *peerpb.Request) *peerpb.Response { return replaced })
		}, openGateAt("b:3003"))
		late := c.start(2)
		eventually(t, "it waits or bootstraps", func() bool { return late.Status().Waiting != "" || late.self.identity().Cluster != 0 })
		if w := late.Status().Waiting; !strings.Contains(w, "the earlier data folder of an initial member") {
			t.Errorf("it waits for %q, and is of cluster %d, the others of %d", w, late.self.identity().Cluster, a.self.identity().Cluster)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		c.start(1)
		eventually(t, "all are of one cluster", func() bool {
			id := a.ClusterID()
			return id != 0 && c.nodes[1].ClusterID() == id && late.ClusterID() == id
		})
	})
}

// Rule 1: an initial member that has lost its data gives no vote. It waits while nobody can tell it
// about the loss, and ends when somebody does.
func TestInitialMemberWithoutItsDataGivesNoVote(t *testing.T) {
	for _, state := range []ClusterState{ClusterNew, ClusterExisting} {
		t.Run(string(state), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { initialMemberWithoutItsData(t, state) })
		})
	}
}

func initialMemberWithoutItsData(t *testing.T, state ClusterState) {
	c := newCluster(t, 3)
	at, leader := c.leader()
	lost, behind := (at+1)%3, (at+2)%3
	c.stop(behind)
	if _, err := put(within(t, time.Minute), leader, "x", "acknowledged"); err != nil {
		t.Fatal(err)
	}
	c.stop(at)
	c.stop(lost)
	if err := os.RemoveAll(c.folder(lost)); err != nil {
		t.Fatal(err)
	}
	cfg := c.config(lost)
	cfg.InitialClusterState = state
	empty, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[lost] = empty
	time.Sleep(10 * time.Second)
	n, err := Open(c.config(behind))
	if state == ClusterNew {
		// It learns of its loss as soon as the member that lags responds.
		eventually(t, "the empty member ends", func() bool { return empty.Err() != nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[behind] = n
	time.Sleep(30 * time.Second)
	if _, leads := n.Leadership(); leads {
		t.Error("a member that lacks what was acknowledged leads with the vote of one that has lost it")
	}
	c.start(at)
	eventually(t, "the empty member ends", func() bool { return empty.Err() != nil })
	if !strings.Contains(empty.Err().Error(), "its data is lost") {
		t.Errorf("it ended with %v", empty.Err())
	}
	_, leader = c.leader()
	view, err := leader.Barrier(within(t, time.Minute))
	if err != nil || get(view, "x") != "acknowledged" {
		t.Errorf("x is %v, %v", get(leader.View(), "x"), err)
	}
}

// Members of another cluster, or of another incarnation of this cluster, must not reach raft.
func TestStrangersAreNotAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.leader()
		n := c.nodes[0]
		eventually(t, "the cluster has an id", func() bool { return n.ClusterID() != 0 })
		own := n.self.identity()
		for _, test := range []struct {
			name    string
			g       peernet.Handshake
			refusal string
		}{
			{"one of its own", peernet.Handshake{Identity: own, Addr: "b:3003"}, ""},
			{"one that is new", peernet.Handshake{Addr: "b:3003"}, ""},
			{"another cluster", peernet.Handshake{Identity: peernet.Identity{Cluster: own.Cluster + 1, Incarnation: 0}, Addr: "b:3003"}, "belongs to cluster"},
			{"another incarnation", peernet.Handshake{Identity: peernet.Identity{Cluster: own.Cluster, Incarnation: 5}, Addr: "b:3003"}, "belongs to cluster"},
			{"its own, for this member", peernet.Handshake{Identity: own, Addr: "b:3003", To: "a"}, ""},
			{"its own, for another member", peernet.Handshake{Identity: own, Addr: "b:3003", To: "c"}, "wants to reach member c"},
		} {
			if err := n.handshake.checkIncoming(test.g); (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
				t.Errorf("%s: %v", test.name, err)
			}
		}
		// The member also closes refused connections on the network.
		for _, g := range []peernet.Handshake{{Identity: own, Addr: "b:3003"}, {Identity: peernet.Identity{Cluster: own.Cluster + 1, Incarnation: 0}, Addr: "b:3003"}} {
			conn, err := c.net.Host("b:3003").Dial(t.Context(), "a:3003")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Write(g.Encode()); err != nil {
				t.Fatal(err)
			}
			_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			_, err = conn.Read(make([]byte, 1))
			if closed := !os.IsTimeout(err); closed != (g.Identity != own) {
				t.Errorf("the connection of %+v: %v", g, err)
			}
			_ = conn.Close()
		}
	})
}

// openGateAt returns the gate of a member at an address. It admits every other member.
func openGateAt(addr string) peernet.HandshakeHooks {
	return peernet.HandshakeHooks{Greet: func(string) peernet.Handshake { return peernet.Handshake{Addr: addr} }, Admit: func(peernet.Handshake) error { return nil }}
}
