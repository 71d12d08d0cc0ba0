package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/shell"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// A metasrv leader with ClusterAuto adds the members that ask for it. It keeps nothing in memory:
// the new member repeats its request, and each leader continues from the raft configuration and the
// MemberPlan.

const (
	// minSilenceForReplacement is how long a member must have been silent before it is replaced.
	minSilenceForReplacement = 5 * time.Second
	// successorTimeout is how long a removal without a successor counts as a running replacement.
	successorTimeout = 30 * time.Second
)

// admissionTimeout limits the work of the metasrv leader on a request to join. It covers several
// requests to silent members.
func (t Timing) admissionTimeout() time.Duration { return 4 * t.PeerTimeout }

// admit adds the sender of r as a non-voter that will be promoted. If it doesn't, it returns what
// the sender waits for. initialAddrs are the addresses of this member's InitialCluster.
func (ms *membership) admit(ctx context.Context, r *peerpb.JoinRequest, initialAddrs []string) joinWait {
	server := Server{ID: r.GetMemberId(), RaftAddr: r.GetRaftAddr()}
	addCommand := "metactl member add " + memberArgs(server.ID, server.RaftAddr)
	// Stale DNS may have brought a member of another installation here.
	related := slices.ContainsFunc(r.GetAuto().GetInitialAddrs(), func(addr string) bool {
		_, isMember := findServerAt(ms.group.configuration(), addr)
		return isMember || slices.Contains(initialAddrs, addr)
	})
	switch {
	case !related:
		return joinWait{reason: "an operator to add it, because its --initial-cluster has no address of the cluster that responds", command: addCommand}
	case !ms.supportsPlanWithout(server.RaftAddr) && !ms.joinsWithoutPlan():
		return joinWait{reason: "all members to run a current release, or for an operator to add and promote it", command: addCommand}
	case ms.peers.fetchClusterInfos(ctx, []Server{server})[0].GetMemberId() != server.ID:
		cause := "If that lasts, check DNS, and that no other member has this address"
		if err := ms.peers.tlsError(server.RaftAddr); err != nil {
			cause = "TLS fails: " + err.Error()
		}
		return joinWait{reason: fmt.Sprintf("the metasrv leader to reach it at %s. %s", server.RaftAddr, cause), command: awaitJoinCommand}
	}
	wait, err := ms.addOrReplace(ctx, server, r.GetAuto().GetReplace())
	if err != nil {
		return joinWait{reason: "the metasrv leader to add it: " + err.Error(), command: awaitJoinCommand}
	}
	return wait
}

// supportsPlanWithout reports whether the cluster version allows a MemberPlan, at the latest after
// the removal of the member at addr. That member may have been lost before it published a version.
func (ms *membership) supportsPlanWithout(addr string) bool {
	holdsVersionBack := func(s raft.Server) bool { return string(s.Address) != addr && ms.holdsPlanBack(s) }
	return ms.applied.Position().Version >= machine.MemberPlanVersion || !slices.ContainsFunc(ms.group.configuration().Servers, holdsVersionBack)
}

// joinsWithoutPlan reports whether the autopilot may promote a member for which no plan can be
// stored. Members that respond will raise the cluster version, so only lost ones may hold it back.
func (ms *membership) joinsWithoutPlan() bool {
	mayStillPublish := func(s raft.Server) bool {
		return ms.holdsPlanBack(s) && ms.monitor.unresponsiveDuration(s.ID) < minSilenceForReplacement
	}
	return ms.hasAutopilot && !slices.ContainsFunc(ms.group.configuration().Servers, mayStillPublish)
}

// holdsPlanBack reports whether s has published no version that allows a MemberPlan.
func (ms *membership) holdsPlanBack(s raft.Server) bool {
	return ms.group.memberRecord(s).GetCommandVersion() < machine.MemberPlanVersion
}

// addOrReplace adds server. Before that, it removes the member that has the same address, if it may
// be replaced.
func (ms *membership) addOrReplace(ctx context.Context, server Server, mayReplace bool) (joinWait, error) {
	c, unlock, err := ms.beginChange(ctx)
	if err != nil {
		return joinWait{}, err
	}
	defer unlock()
	old, taken := findServerAt(c.servers, server.RaftAddr)
	if string(old.ID) == server.ID { // a concurrent request has added it, so check its standing again
		return joinWait{reason: "the confirmation that it was added", command: awaitJoinCommand}, nil
	}
	if taken {
		if wait := c.checkReplacement(old, mayReplace); wait.reason != "" {
			return wait, nil
		}
		audit := func(id string, err error) { ms.auditJoin("RemoveMember", id, server.RaftAddr, err) }
		if err := c.removeLostMember(ctx, old, audit); err != nil {
			return joinWait{}, err
		}
		ms.log.Warn("member removed, because a member with an empty data folder replaces it", "removed", string(old.ID), "successor", server.ID)
	}
	// Plan the promotion first. Otherwise a change of the leader could leave a permanent non-voter.
	// If the cluster version allows no plan, the autopilot promotes the member.
	if ms.supportsPlanWithout(server.RaftAddr) {
		if err := c.planPromotion(ctx, server.ID); err != nil {
			return joinWait{}, err
		}
	}
	_, err = c.add(ctx, server, MemberChangeOptions{})
	ms.auditJoin("AddMember", server.ID, server.RaftAddr, err)
	if err != nil {
		return joinWait{}, err
	}
	ms.log.Info("member added as a non-voter at its own request", "added", server.ID, "raft_addr", server.RaftAddr)
	return joinWait{}, nil
}

// checkReplacement returns a wait unless old may be replaced now.
func (c *membershipTx) checkReplacement(old raft.Server, mayReplace bool) joinWait {
	if !mayReplace {
		return joinWait{
			reason: fmt.Sprintf("the removal of member %s, which has its address. Check that the volume of that member is mounted. "+
				"If the data is lost, start this member with --replace-lost-member, or remove the old member", old.ID),
			command: "metactl member remove " + shell.Arg(string(old.ID)),
		}
	}
	if c.members.monitor.unresponsiveDuration(old.ID) < minSilenceForReplacement {
		return joinWait{reason: fmt.Sprintf("member %s, which it replaces, to be silent for %v", old.ID, minSilenceForReplacement), command: awaitJoinCommand}
	}
	// A non-voter needs no turn. It may itself be the running replacement.
	if running := c.runningReplacement(); running != "" && isVoter(old) {
		return joinWait{reason: fmt.Sprintf("its turn to replace member %s: %s", old.ID, running), command: awaitJoinCommand}
	}
	return joinWait{}
}

// runningReplacement describes a change that may be an unfinished replacement, or returns "".
func (c *membershipTx) runningReplacement() string {
	view := c.members.applied.Load().View
	for _, id := range machine.MemberPlan(view).GetPromote() {
		if s, found := findServer(c.servers, id); found && !isVoter(s) {
			return fmt.Sprintf("member %s must first be promoted, or be removed if it is gone", id)
		}
	}
	for _, record := range machine.Members(view) {
		if _, found := findServer(c.servers, record.GetId()); !found {
			return fmt.Sprintf("member %s is being removed", record.GetId())
		}
	}
	for _, removed := range machine.RemovedMembers(view) {
		_, succeeded := findServerAt(c.servers, removed.GetRaftAddr())
		if !succeeded && time.Since(time.UnixMilli(removed.GetRemovedAtMs())).Abs() < successorTimeout {
			return fmt.Sprintf("member %s was just removed, and its successor has %v to join", removed.GetId(), successorTimeout)
		}
	}
	return ""
}

// removeLostMember removes old if a majority works without it, and updates c for a further change.
// It calls audit with the result of the removal.
func (c *membershipTx) removeLostMember(ctx context.Context, old raft.Server, audit func(id string, err error)) error {
	ms := c.members
	if isVoter(old) {
		if err := ms.checkQuorumAfterRemoval(ctx, c, old, RemoveMemberOptions{}); err != nil {
			return err
		}
	}
	index, err := c.remove(ctx, old, MemberChangeOptions{})
	audit(string(old.ID), err)
	if err != nil {
		return err
	}
	c.servers, c.index = ms.group.configuration(), index
	return ms.recordRemoval(ctx, string(old.ID), string(old.Address), 0)
}

// auditJoin records a change. A change that has failed may still be committed, so it counts too.
func (ms *membership) auditJoin(change, id, raftAddr string, err error) {
	if ms.auditor != nil {
		ms.auditor.RecordJoin(change, id, raftAddr, err)
	}
}

func findServerAt(c raft.Configuration, addr string) (raft.Server, bool) {
	for _, s := range c.Servers {
		if string(s.Address) == addr {
			return s, true
		}
	}
	return raft.Server{}, false
}
