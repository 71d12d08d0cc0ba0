package raftfsm

import (
	"fmt"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// identity returns the cluster that this member is part of, and which incarnation of the cluster.
// The result is cached once it is known, because a running member never changes to another cluster
// or incarnation.
func (n *Node) identity() peernet.Identity {
	if settled := n.settled.Load(); settled != nil {
		return *settled
	}
	var own peernet.Identity
	if c := machine.Cluster(&n.fsm.Applied); c.GetClusterId() != 0 {
		own = peernet.Identity{Cluster: c.GetClusterId(), Incarnation: c.GetIncarnation()}
	} else {
		n.fileMu.Lock()
		own = peernet.Identity{Cluster: n.file.ClusterID, Incarnation: n.file.Incarnation}
		n.fileMu.Unlock()
	}
	if own.Cluster != 0 {
		n.settled.Store(&own)
	}
	return own
}

// addresseeSince is the command version of the first release that understands Greeting.To.
const addresseeSince = 3

// greet returns the greeting of this member.
func (n *Node) greet() peernet.Greeting {
	return peernet.Greeting{Identity: n.identity(), Addr: n.raftAddr()}
}

// greetMember returns the greeting for a connection to another member.
func (n *Node) greetMember(id string) peernet.Greeting {
	g := n.greet()
	if !n.mayNotKnowAddressees(id) {
		g.To = id
	}
	return g
}

// mayNotKnowAddressees reports whether a member that is being added may run an earlier release,
// which dials the address in the greeting to join. Such a member has no vote.
func (n *Node) mayNotKnowAddressees(id string) bool {
	select {
	case <-n.started:
	default:
		return false
	}
	record, _ := n.publishedMember(id)
	return record.GetCommandVersion() < addresseeSince && n.isNonvoter(raft.ServerID(id))
}

// addressed adds the identity of this member's cluster and the id of the addressee to a request.
func (n *Node) addressed(to string, request *peerpb.Request) *peerpb.Request {
	own := n.identity()
	request.ClusterId, request.Incarnation, request.To = own.Cluster, own.Incarnation, to
	return request
}

// checkAddressee returns an error if a request is not for this member. Answers of another cluster
// would mislead the sender: it would use the term to prove its leadership, the index for a barrier,
// and the hashes to judge its state.
func (n *Node) checkAddressee(r *peerpb.Request) error {
	if r.GetTo() != "" && r.GetTo() != n.cfg.MemberID {
		return fmt.Errorf("this is member %s, not %s", n.cfg.MemberID, r.GetTo())
	}
	asks, own := peernet.Identity{Cluster: r.GetClusterId(), Incarnation: r.GetIncarnation()}, n.identity()
	if asks.Cluster != 0 && own.Cluster != 0 && asks != own {
		return fmt.Errorf("member %s belongs to cluster %d (incarnation %016x), not to cluster %d (incarnation %016x)",
			n.cfg.MemberID, own.Cluster, own.Incarnation, asks.Cluster, asks.Incarnation)
	}
	return nil
}

// admit returns an error if the member that dials must not speak raft to this member. There are
// three reasons:
//
//   - It looks for another member, because a name resolves to the wrong address. Raft would count
//     the vote of this member twice, or a candidate's own vote.
//   - It is part of another cluster, or of another incarnation of this cluster.
//   - This member has not been admitted yet. It may have lost its data, and must not vote again
//     then. Raft can't tell it from a new member.
func (n *Node) admit(g peernet.Greeting) error {
	own := n.identity()
	if own.Cluster != 0 && g.Cluster != 0 && own != g.Identity {
		if own.Cluster != g.Cluster && g.To == n.cfg.MemberID {
			n.claimed(g)
		}
		return fmt.Errorf("%s belongs to cluster %d (incarnation %016x), but this member belongs to cluster %d (incarnation %016x)",
			g.Addr, g.Cluster, g.Incarnation, own.Cluster, own.Incarnation)
	}
	if g.To != "" && g.To != n.cfg.MemberID {
		return fmt.Errorf("%s wants to reach member %s, but this is member %s", g.Addr, g.To, n.cfg.MemberID)
	}
	if !n.admitted.Load() {
		n.knocked(g.Addr)
		return fmt.Errorf("%s sends raft messages to this member, which has not joined a cluster yet", g.Addr)
	}
	return nil
}
