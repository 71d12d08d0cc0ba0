package raftfsm

import (
	"context"
	"fmt"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// The only member of a cluster needs nobody's vote. So a copy of its data folder would run as the
// same cluster beside it. A copy looks like a member that has moved, so such a member asks the
// address that it has left. If the original answers at the start, the copy doesn't start. If the
// original comes back later, both report it, because neither knows which one has the right writes.

const (
	// twinPeriod is the time between two looks at the address that a member has left.
	twinPeriod = 10 * time.Second
	// twinLasts is how long a copy counts after its last sign of life.
	twinLasts = 3 * twinPeriod
)

// twin is another process of this member.
type twin struct {
	raftAddr string
	seen     time.Time
}

// checkOriginal returns an error if another process of this member runs at an address.
func (n *Node) checkOriginal(addr string) error {
	if !n.findTwin(n.ctx, addr, nil) {
		return nil
	}
	return fmt.Errorf("member %s of cluster %d already runs at %s, so %s is a copy of its data folder. Two copies would accept different writes. "+
		"To move the member, stop the other process first, and copy its folder again. To add a member, start it with an id of its own, "+
		"an empty folder and --initial-cluster-state existing, and run: metactl member add NEW-ID --raft-addr %s --promote",
		n.cfg.MemberID, n.identity().Cluster, addr, n.cfg.DataDir, n.raftAddr())
}

// findTwin reports whether another process of this member answers at an address. If own is set,
// that process learns of this one.
func (n *Node) findTwin(ctx context.Context, addr string, own *peerpb.Process) bool {
	defer n.peers.Forget(addr)
	response, _ := n.peers.Ask(ctx, addr, &peerpb.Request{Request: &peerpb.Request_History{
		History: &peerpb.HistoryRequest{MemberId: n.cfg.MemberID, Nonce: n.file.Nonce, Process: own},
	}})
	h := response.GetHistory() // nil without an answer
	return h != nil && n.isTwin(h.GetMemberId(), &peerpb.Process{Id: h.GetProcess(), ClusterId: h.GetClusterId(), Incarnation: h.GetIncarnation()})
}

// isTwin reports whether a process of the member with an id is another process of this member.
func (n *Node) isTwin(id string, p *peerpb.Process) bool {
	return id == n.cfg.MemberID && p.GetId() != n.process && p.GetClusterId() != 0 &&
		n.identity() == peernet.Identity{Cluster: p.GetClusterId(), Incarnation: p.GetIncarnation()}
}

// watchTwin asks the address that this member has left for another process of it, until ctx ends.
func (n *Node) watchTwin(ctx context.Context) {
	n.fileMu.Lock()
	left := n.file.Left
	n.fileMu.Unlock()
	for ; left != "" && ctx.Err() == nil; sleep(ctx, twinPeriod) {
		own := n.identity()
		if n.findTwin(ctx, left, &peerpb.Process{Id: n.process, RaftAddr: n.raftAddr(), ClusterId: own.Cluster, Incarnation: own.Incarnation}) {
			n.noteTwin(left)
		}
	}
}

// noteTwin records that another process of this member runs at an address.
func (n *Node) noteTwin(addr string) {
	if n.twinAddr() == "" {
		n.log.Error("a copy of this member runs as the same cluster: stop one of the two", "raft_addr_of_copy", addr)
	}
	n.twin.Store(&twin{addr, time.Now()})
}

// twinAddr returns the raft address of another process of this member, or "" if none is known.
func (n *Node) twinAddr() string {
	if t := n.twin.Load(); t != nil && time.Since(t.seen) < twinLasts {
		return t.raftAddr
	}
	return ""
}
