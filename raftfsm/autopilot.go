package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/internal/memberid"
	"github.com/metasrv/metasrv/internal/sleep"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

const (
	// MinExpectedMembers is the lowest Autopilot.ExpectedMembers that turns the autopilot on.
	MinExpectedMembers = minVoters
	// DefaultDeadMemberTimeout is the default of Autopilot.DeadMemberTimeout.
	DefaultDeadMemberTimeout = 10 * time.Second
	// autopilotInterval is how often the metasrv leader looks for dead members.
	autopilotInterval = 500 * time.Millisecond
)

// Autopilot lets the metasrv leader remove dead members that others have replaced, as Consul does.
// The cluster never gets fewer voters than ExpectedMembers, so a partition can't shrink it.
type Autopilot struct {
	// ExpectedMembers is the number of voters that the cluster should have. With 0, no member is
	// removed.
	ExpectedMembers int
	// DeadMemberTimeout is how long a member must be silent before it counts as dead.
	DeadMemberTimeout time.Duration
}

// roster is what the autopilot knows about the members.
type roster struct {
	members []Member
	// joining has the non-voters that await their promotion. stopping has the members with a
	// reserved stop.
	joining, stopping []string
}

// chooseRemoval returns the member that has been dead the longest among those that the cluster can
// spare, or false if there is none.
func (a Autopilot) chooseRemoval(r roster) (chosen Member, found bool) {
	voters, silentVoters := 0, 0
	for _, m := range r.members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.Silent > 0 {
			silentVoters++
		}
	}
	for _, m := range r.members {
		isReplaced := voters > a.ExpectedMembers
		if !m.Voter {
			// An operator may add a member long before it starts.
			isReplaced = joinsByItself(m.Record.GetId()) && slices.Contains(r.joining, m.Record.GetId()) && voters-silentVoters >= a.ExpectedMembers
		}
		if isReplaced && a.isDead(r, m) && m.Silent > chosen.Silent {
			chosen = m
			found = true
		}
	}
	return chosen, found
}

// joinsByItself reports whether id is from NewMemberID.
func joinsByItself(id string) bool { return memberid.Name(id) != id }

// isDead reports whether m has been silent for long enough, no member reaches it, and nobody has
// announced that it will be back.
func (a Autopilot) isDead(r roster, m Member) bool {
	id := m.Record.GetId()
	reachesIt := func(other Member) bool { return other.Silent == 0 && other.reaches(id) }
	return m.Silent >= a.DeadMemberTimeout && !slices.Contains(r.stopping, id) && !slices.ContainsFunc(r.members, reachesIt)
}

// reaches reports whether the pings of m to the member id get responses.
func (m Member) reaches(id string) bool {
	return slices.ContainsFunc(m.Links, func(l *peerpb.Link) bool {
		return l.GetMemberId() == id && l.GetState() != peerpb.LinkState_LINK_STATE_DOWN && l.GetRoundTripUs() > 0
	})
}

// CheckReplacement returns nil once the new member id is a voter, and the voter that it replaces
// is removed. Until then, the loss of another member may cost the majority.
func (a Autopilot) CheckReplacement(members []Member, id string) error {
	voters := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Voter })
	own := slices.IndexFunc(voters, func(m Member) bool { return m.Record.GetId() == id })
	if own < 0 {
		return fmt.Errorf("the new member %s is no voter yet", id)
	}
	if len(voters) <= a.ExpectedMembers {
		return nil
	}
	for i, other := range voters {
		if i != own && !voters[own].reaches(other.Record.GetId()) {
			return fmt.Errorf("member %s doesn't respond, but still counts as a voter. See: metactl status", other.Record.GetId())
		}
	}
	return nil
}

// runAutopilot removes dead members until ctx is done.
func (n *Node) runAutopilot(ctx context.Context) {
	if !n.members.hasAutopilot {
		return
	}
	for sleep.For(ctx, autopilotInterval) {
		n.promoteWithoutPlan(ctx)
		if _, found := n.cfg.Autopilot.chooseRemoval(n.roster()); !found {
			continue
		}
		if err := n.removeDeadMember(ctx); err != nil && ctx.Err() == nil {
			n.log.Debug("a dead member can't be removed yet", "error", err)
		}
	}
}

// promoteWithoutPlan promotes a joining member while fewer voters respond than are expected. It may
// have no MemberPlan, because a voter that was lost before it published its version holds the
// cluster version back until it is replaced.
func (n *Node) promoteWithoutPlan(ctx context.Context) {
	ms := n.members
	responding := 0
	candidate := ""
	for _, s := range ms.group.configuration().Servers {
		switch {
		case isVoter(s) && ms.monitor.unresponsiveDuration(s.ID) < minSilenceForReplacement:
			responding++
		case !isVoter(s) && joinsByItself(string(s.ID)) && ms.monitor.reportOf(s.ID).isReady():
			candidate = string(s.ID)
		}
	}
	if candidate != "" && responding < n.cfg.Autopilot.ExpectedMembers {
		ms.tryAutoPromote(ctx, candidate)
	}
}

func (n *Node) roster() roster {
	r := roster{members: n.Members()}
	if slices.ContainsFunc(r.members, func(m Member) bool { return m.Silent > 0 }) { // a view of the state has a cost
		r.joining = machine.MemberPlan(n.members.applied).GetPromote()
		r.stopping = n.members.stoppingMembers()
	}
	return r
}

// removeDeadMember chooses a member again under the membership lock, and removes it unless it
// responds now.
func (n *Node) removeDeadMember(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.admissionTimeout())
	defer cancel()
	c, unlock, err := n.members.beginChange(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if c.index != n.group.configurationIndex() {
		return fmt.Errorf("configuration %d is not applied yet", n.group.configurationIndex())
	}
	dead, found := n.cfg.Autopilot.chooseRemoval(n.roster())
	if !found {
		return nil
	}
	s, err := c.member(dead.Record.GetId())
	if err != nil || n.members.isReachable(ctx, s) {
		return err
	}
	if err := c.removeLostMember(ctx, s, n.members.auditDeadMember); err != nil {
		return err
	}
	n.log.Warn("member removed, because it is dead and has been replaced", "removed", string(s.ID), "silent_for", dead.Silent.Round(time.Second))
	return nil
}

// DeadMemberAuditor is a JoinAuditor that also records the removals by the Autopilot.
type DeadMemberAuditor interface {
	// RecordDeadMember records an attempt to remove the dead member id. It must not block.
	RecordDeadMember(id string, err error)
}

func (ms *membership) auditDeadMember(id string, err error) {
	if auditor, ok := ms.auditor.(DeadMemberAuditor); ok {
		auditor.RecordDeadMember(id, err)
	}
}
