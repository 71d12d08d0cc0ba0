package raftfsm

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The addresses of members are in raft's configuration, which only a majority can change. If most
// members get new addresses at the same time, no majority finds each other. Then an operator tells
// each member where the others are (package offline). The member writes that to its member
// file, not to the log, so the logs still agree. It dials the new addresses. The next metasrv
// leader changes the configuration, and the members remove the addresses from their files.

// movedMember is a member that has left its addresses in the log.
type movedMember struct {
	// From has the addresses in the log. There may be several: the configurations in a log may
	// differ, and the latest one may be reverted.
	From []string `json:"from"`
	To   string   `json:"to"`
}

// movedMembers has the moved members by id. It is never modified.
type movedMembers map[string]movedMember

// addressOf returns the address at which to dial a member. configured is the member's address in
// the configuration.
func (m movedMembers) addressOf(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if moved, ok := m[string(id)]; ok && slices.Contains(moved.From, string(configured)) {
		return raft.ServerAddress(moved.To)
	}
	return configured
}

// in returns a configuration with the addresses at which to dial its members.
func (m movedMembers) in(c raft.Configuration) raft.Configuration {
	if len(m) == 0 {
		return c
	}
	c = c.Clone()
	for i, s := range c.Servers {
		c.Servers[i].Address = m.addressOf(s.ID, s.Address)
	}
	return c
}

// remaining returns the moved members for which a configuration still has an old address.
func (m movedMembers) remaining(c raft.Configuration) movedMembers {
	left := maps.Clone(m)
	maps.DeleteFunc(left, func(id string, moved movedMember) bool {
		s, found := findServer(c, id)
		return !found || !slices.Contains(moved.From, string(s.Address))
	})
	return left
}

// movedMembers returns the members that are not at their addresses in the configuration.
func (n *Node) movedMembers() movedMembers {
	if moved := n.moved.Load(); moved != nil {
		return *moved
	}
	return nil
}

// moveAlone notes that the only member of a cluster has another address than the configuration,
// from. Members that are added later dial the address in the configuration.
func (n *Node) moveAlone(from string) error {
	if err := n.checkOriginal(from); err != nil {
		return err
	}
	known, err := n.loggedConfigurations()
	if err != nil {
		return err
	}
	id, to := n.cfg.MemberID, n.raftAddr()
	moved := movedMembers{id: {From: addressesOf(known, id, to), To: to}}
	if err := n.editFile(func(f *memberFile) { f.Moved, f.Left = moved, from }); err != nil {
		return err
	}
	n.moved.Store(&moved)
	return nil
}

// movedInterval is how often a member checks whether the configuration has the new addresses.
const movedInterval = time.Second

// settleMoved writes the new addresses of moved members to the configuration, and then forgets
// these members.
func (n *Node) settleMoved(ctx context.Context) {
	silent := make(map[string]bool) // members whose silence was logged already
	for len(n.movedMembers()) > 0 && ctx.Err() == nil {
		if _, leads := n.Leadership(); leads {
			n.configureMoved(ctx, silent)
		}
		if err := n.forgetMoved(); err != nil {
			n.log.Warn("the earlier addresses of members could not be removed yet", "error", err)
		}
		sleep(ctx, movedInterval)
	}
}

// forgetMoved forgets the moved members whose new addresses, or later ones, are committed. It does
// nothing until this member has caught up. Before that, its state may have an earlier
// configuration, or none.
func (n *Node) forgetMoved() error {
	if !n.caughtUp.Load() {
		return nil
	}
	configuration, _ := n.fsm.Applied.Configuration()
	return n.keepMoved(func(m movedMembers) movedMembers { return m.remaining(configuration) })
}

// forgetMove forgets that a member has moved, if the member is at one of its old addresses after
// all. The configuration can't show that, because it has had this address all the time.
func (n *Node) forgetMove(s Server) error {
	return n.keepMoved(func(m movedMembers) movedMembers {
		left := maps.Clone(m)
		maps.DeleteFunc(left, func(id string, moved movedMember) bool {
			return id == s.ID && slices.Contains(moved.From, s.RaftAddr)
		})
		return left
	})
}

// keepMoved forgets all moved members that keep doesn't return.
func (n *Node) keepMoved(keep func(movedMembers) movedMembers) error {
	n.movedMu.Lock()
	defer n.movedMu.Unlock()
	moved := n.movedMembers()
	left := keep(moved)
	if len(left) == len(moved) {
		return nil
	}
	if err := n.editFile(func(f *memberFile) { f.Moved = left }); err != nil {
		return err
	}
	n.moved.Store(&left)
	return nil
}

// configureMoved changes the configuration for each moved member that answers at its new address.
// The change fails while the configuration has that address for another member, which must be
// changed first. Only the metasrv leader calls configureMoved.
func (n *Node) configureMoved(ctx context.Context, silent map[string]bool) {
	for id, moved := range n.movedMembers() {
		if id != n.cfg.MemberID && n.askHistory(ctx, moved.To).GetMemberId() != id {
			if !silent[id] {
				n.log.Warn("a member does not answer at its new address. If the address is wrong, correct it: metactl member update",
					"moved", id, "raft_addr", moved.To)
			}
			silent[id] = true
			continue
		}
		if err := n.configureOne(ctx, id, moved); err != nil {
			n.log.Debug("the new address of a member is not committed yet", "moved", id, "raft_addr", moved.To, "error", err)
		}
	}
}

func (n *Node) configureOne(ctx context.Context, id string, moved movedMember) error {
	ctx, cancel := context.WithTimeout(ctx, configureTimeout)
	defer cancel()
	c, unlock, err := n.configure(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	applied, _ := n.fsm.Applied.Configuration()
	s, found := findServer(applied, id)
	if !found || !slices.Contains(moved.From, string(s.Address)) {
		return nil
	}
	_, err = c.change(ctx, Change{}, func(prev uint64) raft.IndexFuture { return n.setAddress(s, moved.To, prev) })
	if err == nil {
		n.log.Info("raft address of a moved member changed", "moved", id, "from", string(s.Address), "raft_addr", moved.To)
	}
	return err
}
