package raftfsm

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// The addresses of members are in raft's configuration, which only a majority can change. If most
// members get new addresses at the same time, no majority finds each other. Then an operator tells
// each member where the others are (package offline). The member writes that to its member
// file, not to the log, so the logs still agree. It dials the new addresses. The next metasrv
// leader changes the configuration, and the members remove the addresses from their files.

// movedMember is a member whose address differs from its addresses in the log.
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

// applyTo returns a configuration with the addresses at which to dial its members.
func (m movedMembers) applyTo(c raft.Configuration) raft.Configuration {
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

// addressOverrides has the new addresses of moved members, until raft's configuration has them.
type addressOverrides struct {
	file *memberFile

	// moved is a copy of file.Moved for readers. mu is held while members are removed from it.
	moved atomic.Pointer[movedMembers]
	mu    sync.Mutex
}

// current returns the members that are not at their addresses in the configuration.
func (ao *addressOverrides) current() movedMembers {
	if moved := ao.moved.Load(); moved != nil {
		return *moved
	}
	return nil
}

// setOwnMove records that the only member of a cluster has moved away from an address.
func (ao *addressOverrides) setOwnMove(moved movedMembers, from string) error {
	if err := ao.file.edit(func(f *memberFile) { f.Moved, f.PreviousAddr = moved, from }); err != nil {
		return err
	}
	ao.moved.Store(&moved)
	return nil
}

// forgetMove forgets that a member has moved, if the member is at one of its old addresses after
// all. The configuration can't show that, because it has had this address all the time.
func (ao *addressOverrides) forgetMove(s Server) error {
	return ao.retain(func(m movedMembers) movedMembers {
		left := maps.Clone(m)
		maps.DeleteFunc(left, func(id string, moved movedMember) bool {
			return id == s.ID && slices.Contains(moved.From, s.RaftAddr)
		})
		return left
	})
}

// retain forgets all moved members that keep doesn't return.
func (ao *addressOverrides) retain(keep func(movedMembers) movedMembers) error {
	ao.mu.Lock()
	defer ao.mu.Unlock()
	moved := ao.current()
	left := keep(moved)
	if len(left) == len(moved) {
		return nil
	}
	if err := ao.file.edit(func(f *memberFile) { f.Moved = left }); err != nil {
		return err
	}
	ao.moved.Store(&left)
	return nil
}
