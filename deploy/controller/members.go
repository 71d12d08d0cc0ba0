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
	case len(p.members) == 0 && (p.isRetired() || p.isPending()):
		return s.scale(p.ordinal)
	case p.claim == nil:
		return wait("pod " + p.name + " has no claim yet")
	case len(p.members) == 0:
		return p.retire()
	case p.isRetired():
		return o.removeMember(p)
	}
	if i := slices.IndexFunc(s.slots[:s.target()], o.isBroken); i >= 0 {
		return wait(fmt.Sprintf("%s is not removed while %s", p.name, o.problem(s.slots[i])))
	}
	if !o.cluster.keepsMajorityWithout(p) {
		return wait(fmt.Sprintf("too few voters would respond without %s; see: metactl member list", p.name))
	}
	return p.retire()
}

func (c *cluster) keepsMajorityWithout(p *slot) bool {
	voters, responding := 0, 0
	for _, m := range c.members {
		if m.Voter && !slices.Contains(p.members, m) {
			voters++
			if responds(m) {
				responding++
			}
		}
	}
	return responding > voters/2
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
			next = firstOf(next, p.deleteClaim())
		}
	}
	return next
}

func (o *snapshot) awaitVoters() step {
	for _, p := range o.members.active() {
		if len(p.members) != 1 || !p.members[0].Voter {
			return wait(fmt.Sprintf("pod %s is not a voter yet; see: metactl member list", p.name))
		}
	}
	return step{}
}
