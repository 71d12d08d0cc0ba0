package raftfsm

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Member addresses are part of the raft configuration, so changing them needs a quorum. If most
// addresses change at once, no quorum can form. In that case an operator gives each stopped member
// the new addresses (package offline).
//
// Members store these overrides in member.json, so that their logs stay identical, and use them for
// dialling. The next metasrv leader updates the raft configuration, and the members delete the
// overrides.

// addressOverride maps a member's outdated addresses in the raft log to its new address.
type addressOverride struct {
	// From lists the outdated addresses. There can be several, because the log may contain several
	// configurations, and the latest may still be rolled back.
	From []string `json:"from"`
	To   string   `json:"to"`
}

// addressOverrideMap maps member ids to their address overrides. It is immutable.
type addressOverrideMap map[string]addressOverride

// addressOf returns the address at which to dial member id, given its address in the raft
// configuration.
func (m addressOverrideMap) addressOf(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if moved, ok := m[string(id)]; ok && slices.Contains(moved.From, string(configured)) {
		return raft.ServerAddress(moved.To)
	}
	return configured
}

// applyTo returns c with the address overrides applied. It doesn't modify c.
func (m addressOverrideMap) applyTo(c raft.Configuration) raft.Configuration {
	if len(m) == 0 {
		return c
	}
	c = c.Clone()
	for i, s := range c.Servers {
		c.Servers[i].Address = m.addressOf(s.ID, s.Address)
	}
	return c
}

// notYetAppliedTo returns the overrides that are still needed, because c contains the member's old
// address.
func (m addressOverrideMap) notYetAppliedTo(c raft.Configuration) addressOverrideMap {
	left := maps.Clone(m)
	maps.DeleteFunc(left, func(id string, moved addressOverride) bool {
		s, found := findServer(c, id)
		return !found || !slices.Contains(moved.From, string(s.Address))
	})
	return left
}

// addressOverrides holds members' new raft addresses until the raft configuration is updated.
type addressOverrides struct {
	file *memberFile

	// moved is a copy of file.Moved for lock-free reads. mu serializes removals from it.
	moved atomic.Pointer[addressOverrideMap]
	mu    sync.Mutex
}

// current returns the address overrides in effect.
func (ao *addressOverrides) current() addressOverrideMap {
	if moved := ao.moved.Load(); moved != nil {
		return *moved
	}
	return nil
}

// setOwnOverride persists an address override for this member, along with its previous address. It
// is only used in a single-member cluster.
func (ao *addressOverrides) setOwnOverride(moved addressOverrideMap, from string) error {
	if err := ao.file.edit(func(f *memberFile) { f.Moved, f.PreviousAddr = moved, from }); err != nil {
		return err
	}
	ao.moved.Store(&moved)
	return nil
}

// removeRevertedOverride removes the address override of member s if s has moved back to an old
// address. An override is normally removed once the old address leaves the raft configuration,
// which never happens in this case.
func (ao *addressOverrides) removeRevertedOverride(s Server) error {
	return ao.retain(func(m addressOverrideMap) addressOverrideMap {
		left := maps.Clone(m)
		maps.DeleteFunc(left, func(id string, moved addressOverride) bool {
			return id == s.ID && slices.Contains(moved.From, s.RaftAddr)
		})
		return left
	})
}

// retain replaces the overrides with the subset that keep returns, and persists it.
func (ao *addressOverrides) retain(keep func(addressOverrideMap) addressOverrideMap) error {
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
