package raftfsm

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// resolver is a network in which a host name may lead to another address.
type resolver struct {
	peernet.Network
	mu    sync.Mutex
	names map[string]string
}

func (r *resolver) Dial(ctx context.Context, addr string) (net.Conn, error) {
	r.mu.Lock()
	if to := r.names[addr]; to != "" {
		addr = to
	}
	r.mu.Unlock()
	return r.Network.Dial(ctx, addr)
}

func (r *resolver) point(name, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.names[name] = to
}

// Each member is asked for its own vote, whatever the names of the members resolve to. Otherwise a
// candidate could count its own vote twice, if the name of another member resolves to the
// candidate's address.
func TestVoteIsThatOfTheMemberThatWasAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := &resolver{names: make(map[string]string)}
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if i == 0 {
					names.Network = cfg.Network
					cfg.Network = names
				}
			}
		})
		c.leader()
		c.stop(0)
		for _, at := range []string{"a:3003", "c:3003"} {
			names.point("b:3003", at)
			a := c.start(0)
			ask := func(id raft.ServerID, addr raft.ServerAddress) error {
				return a.group.trans.RequestPreVote(id, addr, &raft.RequestPreVoteRequest{
					RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocolVersion, ID: []byte("a"), Addr: []byte("a:3003")},
				}, &raft.RequestPreVoteResponse{})
			}
			if err := ask("c", "c:3003"); err != nil {
				t.Errorf("member c does not answer at its own address: %v", err)
			}
			if err := ask("b", "b:3003"); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) { // it closes the connection
				t.Errorf("the member at %s answers for member b (error: %v)", at, err)
			}
			c.stop(0)
		}
	})
}

// localNameNetwork is the network of a member that listens on a name that only its own machine can
// resolve.
type localNameNetwork struct {
	peernet.Network
	name, addr string
}

func (n localNameNetwork) Listen(addr string) (net.Listener, error) {
	if addr == n.name {
		addr = n.addr
	}
	return n.Network.Listen(addr)
}

// An earlier release advertised the address to which the name in --raft-addr resolved. Such a
// cluster must work even if no member can resolve the names of the others.
func TestFollowersReachALeaderThatWasStartedWithAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		byName := false
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if byName {
					name := "machine-" + cfg.MemberID + ":3003"
					cfg.Network = localNameNetwork{cfg.Network, name, cfg.RaftAddr}
					cfg.RaftAddr, cfg.Member.RaftAddr = name, name
				}
			}
		})
		c.leader()
		byName = true
		for i := range c.nodes {
			c.stop(i)
			c.start(i)
		}
		c.leader()
		for _, n := range c.followers() {
			eventually(t, "member "+n.cfg.MemberID+" learns from the metasrv leader how current its state is", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := n.ReadBarrier(ctx)
				return err == nil
			})
		}
	})
}

// A member moves to another machine, and keeps its host name. The other members must find it there
// without a change of the configuration, because they resolve the name at each dial.
func TestMemberMovesWithItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		moved, resolvers := map[string]string{}, make([]*resolver, 3)
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				if to := moved[cfg.RaftAddr]; to != "" {
					cfg.Network = localNameNetwork{c.net.Host(to), cfg.RaftAddr, to}
				}
				resolvers[i] = &resolver{Network: cfg.Network, names: maps.Clone(moved)}
				cfg.Network = resolvers[i]
			}
		})
		c.leader()
		c.stop(1)
		moved["b:3003"] = "elsewhere:3003"
		for _, r := range resolvers {
			r.point("b:3003", moved["b:3003"])
		}
		c.start(1)
		c.stop(0)
		c.leader() // members b and c find each other
		eventually(t, "the member that has moved follows or leads", func() bool { return c.nodes[1].Status().CaughtUp })
	})
}
