package health

import (
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

const kindStalledLeader = "stalled_leader"

// cmdListMembers shows the links between the members.
const cmdListMembers = "metactl member list"

// LeaderStalled describes a metasrv leader whose log entries don't reach the given voters, so that
// it can't commit.
func LeaderStalled(id string, voters []string) Problem {
	return rowOf(kindStalledLeader).problem("the metasrv leader %s can't commit: its log entries don't reach %s", id, nameAll("member", voters, uint64(len(voters)))).
		ofMember(id).
		run("It steps down if the other members can elect a leader", cmdAwaitElection).
		inspect("If it stays, start the members that are down, and check the MTU and the firewalls on the way to the others", cmdListMembers)
}

// MemberLinkFaulty describes the links from member id to others, which are all in the given state.
func MemberLinkFaulty(id string, others []string, state peerpb.LinkState) Problem {
	fault, advice := "is down, although the members run", "Check the routes and the firewalls between them"
	switch state {
	case peerpb.LinkState_LINK_STATE_LOSSY:
		fault, advice = "loses packets", "Check their hosts for network errors, and for a shortage of CPU"
	case peerpb.LinkState_LINK_STATE_STALLED:
		fault, advice = "passes small packets, but no log entries", "Check the MTU on the way"
	default:
	}
	return rowOf("faulty_member_link").problem("the network between member %s and %s %s", id, nameAll("member", others, uint64(len(others))), fault).
		ofMember(id).
		inspect(advice, cmdListMembers).
		run("After the repair, wait until the members have caught up", cmdAwaitCatchUp)
}
