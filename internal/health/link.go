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
	describe := func(fault string) Problem {
		return rowOf("faulty_member_link").problem("the network between member %s and %s %s", id, nameAll("member", others, uint64(len(others))), fault).
			ofMember(id)
	}
	var p Problem
	switch state {
	case peerpb.LinkState_LINK_STATE_LOSSY:
		p = describe("loses packets").
			run("Check their hosts for a shortage of CPU, and for network errors", "ip -s link")
	case peerpb.LinkState_LINK_STATE_STALLED:
		p = describe("passes small packets, but no log entries").
			run("Correct the MTU of their hosts, or of a tunnel between them. With an MTU of 1500, this must pass from one host to the other",
				"ping -M do -s 1472 HOST")
	default:
		p = describe("is down, although the members run").
			run("Check the routes and the firewalls between them. This must connect from each host to the other", "nc -vz -w 3 HOST RAFT-PORT")
	}
	return p.inspect("After the repair, check that the column LINKS shows no fault", cmdListMembers)
}
