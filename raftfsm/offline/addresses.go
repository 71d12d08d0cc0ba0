package offline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/raftfsm"
)

// SetAddresses stores new raft addresses for all members in m's data directory, effective at the
// next start. Use it when all addresses change at once. members must list the whole cluster. It
// returns each known member's old and new address, sorted by id.
func (m Member) SetAddresses(members []raftfsm.Server) (changes []raftfsm.AddressChange, err error) {
	err = m.asStoppedMember().SetAddresses(func(known []raftfsm.Server) ([]raftfsm.AddressChange, error) {
		changes, err = addressChanges(known, members)
		return changes, err
	})
	if err != nil {
		return nil, err
	}
	return changes, nil
}

// addressChanges pairs each known server with its new address from the operator's list, members. It
// ignores unknown servers in that list, because they may have joined while this member was down.
func addressChanges(known, members []raftfsm.Server) ([]raftfsm.AddressChange, error) {
	var changes []raftfsm.AddressChange
	var missing []string
	for _, s := range known {
		i := slices.IndexFunc(members, func(m raftfsm.Server) bool { return m.ID == s.ID })
		if name := memberid.Name(s.ID); i < 0 && isUniqueName(known, name) {
			i = slices.IndexFunc(members, func(m raftfsm.Server) bool { return m.ID == name })
		}
		if i < 0 {
			missing = append(missing, fmt.Sprintf("%s=%s", s.ID, s.RaftAddr))
			continue
		}
		changes = append(changes, raftfsm.AddressChange{ID: s.ID, From: s.RaftAddr, To: members[i].RaftAddr})
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("the list lacks members of the cluster: add %s, with their new addresses", strings.Join(missing, ","))
	}
	slices.SortFunc(changes, func(a, b raftfsm.AddressChange) int { return strings.Compare(a.ID, b.ID) })
	return changes, checkNoAddressSwap(changes)
}

// isUniqueName reports whether exactly one of servers has the given name.
func isUniqueName(servers []raftfsm.Server, name string) bool {
	named := slices.DeleteFunc(slices.Clone(servers), func(s raftfsm.Server) bool { return memberid.Name(s.ID) != name })
	return len(named) == 1
}

// checkNoAddressSwap returns an error if members would swap addresses in a cycle. Raft can't apply
// such a swap, because it changes one address at a time and forbids duplicates.
func checkNoAddressSwap(changes []raftfsm.AddressChange) error {
	for _, first := range changes {
		ring := []string{first.ID}
		for at := first; at.From != at.To; {
			i := slices.IndexFunc(changes, func(c raftfsm.AddressChange) bool { return c.From == at.To })
			if i < 0 || len(ring) > len(changes) {
				break
			}
			if at = changes[i]; at.ID == first.ID {
				return fmt.Errorf("members %s exchange their addresses: give one of them another port", strings.Join(ring, ", "))
			}
			ring = append(ring, at.ID)
		}
	}
	return nil
}
