package main

import (
	"fmt"
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// shrinkMembers retires the last claim, removes its member, and lowers the replicas. The claim
// comes first, because a removed member can never start from it again.
func (o *snapshot) shrinkMembers() step {
	s := o.members
	p := s.leaving()
	switch {
	case p == nil:
		return step{}
	case len(p.members) == 0 && (p.isRetired() || p.isPending() || o.isStuck(p) || o.isOutOfService(p)):
		return s.scale(p.ordinal)
	case p.claim == nil:
		return wait("pod " + p.name + " has no claim yet")
	case len(p.members) == 0: // it may be about to become a voter that the quorum needs
		return wait(o.whyUnknown(s, p))
	case p.isRetired():
		return o.removeMember(p)
	}
	if i := slices.IndexFunc(s.slots[:s.target()], o.isBroken); i >= 0 {
		return wait(fmt.Sprintf("%s is not removed while %s", p.name, o.problem(s.slots[i])))
	}
	return p.retire()
}

func responds(m *metasrvpb.Member) bool { return m.SilentMs == 0 }

func (o *snapshot) removeMember(p *slot) step {
	request := &metasrvpb.RemoveMemberRequest{Id: p.members[0].Id, ConfigurationIndex: o.cluster.configurationIndex, Shrink: o.members.target() < 3}
	return call("removing the member "+request.Id, metasrvClient.RemoveMember, request)
}

// cleanUpMembers removes what is left beyond the replicas. A member is left there if it joined
// just before its pod was stopped.
func (o *snapshot) cleanUpMembers() (next step) {
	s := o.members
	for _, p := range s.slots[s.replicas():] {
		switch {
		case len(p.members) > 0 && (p.isRetired() || p.claim == nil && p.ordinal >= s.wanted):
			return o.removeMember(p)
		case p.isRetired():
			next = firstOf(next, o.deleteClaim(p))
		}
	}
	return next
}
