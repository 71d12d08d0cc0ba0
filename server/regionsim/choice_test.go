package regionsim

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// choice is an applied command for which metasrv may have chosen the target nodes.
type choice struct {
	command       proto.Message
	before, after state.View
	// at is the time of the command. The commands of one round have the same time, and are executed
	// in any order. round is the state after the last of them.
	at    time.Time
	round state.View
}

func isChoice(command proto.Message) bool {
	switch command.(type) {
	case *storagepb.CreateTable, *storagepb.CreateProcedure, *storagepb.ChangeRegions, *storagepb.RecordDecisions:
		return true
	}
	return false
}

// addChoice records a command that has just been executed. q.mu is held.
func (q *quorum) addChoice(command proto.Message, before state.View) {
	now, after := time.Now(), q.state.View()
	q.choices = append(q.choices, choice{command: proto.Clone(command), before: before, after: after, at: now})
	for i := len(q.choices) - 1; i >= 0 && q.choices[i].at.Equal(now); i-- {
		q.choices[i].round = after
	}
}

// takeChoices returns the choices since its previous call, and the state before all later choices.
// It keeps the choices made at the current time for the next call, because their round may not be
// complete.
func (q *quorum) takeChoices() ([]choice, state.View) {
	q.mu.Lock()
	defer q.mu.Unlock()
	choices := q.choices
	if i := slices.IndexFunc(choices, func(ch choice) bool { return ch.at.Equal(time.Now()) }); i >= 0 {
		q.choices = choices[i:]
		return choices[:i], choices[i].before
	}
	q.choices = nil
	return choices, q.state.View()
}

// watchPlacement starts the checks of placement. They need to know which nodes are steady.
func (c *cluster) watchPlacement() {
	c.work.Go(c.watchSets)
	c.work.Go(c.watchChoices)
	c.work.Go(c.watchViolations)
}

// watchChoices checks each choice of metasrv, until the cluster ends.
func (c *cluster) watchChoices() {
	_, earlier := c.quorum.takeChoices()
	for c.pause(100 * time.Millisecond) {
		choices, current := c.quorum.takeChoices()
		c.mu.Lock()
		c.markFailedNodes()
		for _, ch := range choices {
			// A command may have been planned just before a rule has changed.
			if slices.EqualFunc(rulesIn(earlier), rulesIn(ch.before), func(a, b *metasrvpb.PlacementRule) bool { return proto.Equal(a, b) }) {
				c.checkChoice(ch, earlier)
			}
		}
		c.mu.Unlock()
		earlier = current
	}
}

// markFailedNodes marks the nodes that metasrv may have a reason to avoid. c.mu is held.
func (c *cluster) markFailedNodes() {
	for _, n := range c.nodes {
		n.hasFailed = n.hasFailed || !n.canLead(0) || n.addressTaken || c.cutOff != ""
	}
	for ends, severed := range c.severed {
		if severed {
			c.node(ends[0]).hasFailed, c.node(ends[1]).hasFailed = true, true
		}
	}
}

// candidates returns the nodes that have never failed, and that could get a replica in each of the
// given states. It returns none while a new metasrv leader may not have heard of them. c.mu is
// held.
func (c *cluster) candidates(rules ruleSet, views ...state.View) (ids []uint64) {
	if !c.isSettled() {
		return nil
	}
	for _, n := range c.nodes {
		if !n.hasFailed && n.group == "" && rules.allow(n) && !slices.ContainsFunc(views, func(v state.View) bool {
			r, registered := heartbeat.Registration(v, metasrv.NodeID(n.id))
			return !registered || !r.KeepsLeases || r.Draining
		}) {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// isSettled reports whether the metasrv leader has had the time to hear of all running nodes.
func (c *cluster) isSettled() bool { return time.Since(c.quorum.heardFrom()) > simultaneousWindow }

// checkChoice checks a choice. earlier is a state from before it was planned. c.mu is held.
func (c *cluster) checkChoice(ch choice, earlier state.View) {
	switch command := ch.command.(type) {
	case *storagepb.CreateTable:
		c.checkNewTable(ch, earlier)
	case *storagepb.ChangeRegions:
		for _, change := range command.GetChanges() {
			if change.GetElect() != nil {
				_, region := readPlan(ch.after).region(change.GetRegionId())
				c.checkNewLeader(change.GetRegionId(), leaderIn(region), ch.before, earlier)
			}
		}
	case *storagepb.CreateProcedure:
		switch spec := command.GetSpec(); spec.GetKind() {
		case metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:
			if spec.GetTargetNodeId() < firstSharedNode {
				c.checkNewReplica(spec, ch, earlier)
			}
		case metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER:
			if spec.GetParentId() != 0 {
				c.checkNewLeader(spec.GetRegionId(), spec.GetTargetNodeId(), ch.before, earlier)
			}
		}
	case *storagepb.RecordDecisions:
		for _, d := range command.GetDecisions() {
			c.checkDecisionLoad(d)
		}
	}
}

// checkNewTable checks that a new table has no replica on a forbidden node, and overbooks no node.
// Without a reservation, it must also follow a rule that spreads it, if that is its only such rule.
func (c *cluster) checkNewTable(ch choice, earlier state.View) {
	before, after := readPlan(ch.before), readPlan(ch.after)
	for _, t := range after.tables {
		if before.table(t.Table.GetId()).Table != nil {
			continue
		}
		spread := slices.DeleteFunc(slices.Clone(t.rules), func(r *metasrvpb.PlacementRule) bool { return r.GetSpread() == "" })
		for _, region := range t.Route.GetRegions() {
			id, nodes := region.GetRegionId(), nodesOf(region)
			for _, node := range nodes {
				if !t.rules.allow(c.node(node)) {
					c.problem("region %d: a new table is on the forbidden node %d: %v", id, node, t.rules)
				}
				if c.node(node).isOverbooked(after.promised[node], t.perReplica) {
					c.problem("region %d: a new table overbooks node %d with %+v", id, node, after.promised[node])
				}
			}
			if len(spread) == 1 && t.perReplica.RCUs+t.perReplica.WCUs == 0 {
				label, free := spread[0].GetSpread(), c.candidates(t.rules, ch.before, earlier)
				if c.values(label, nodes) < min(len(nodes), c.values(label, free)) {
					c.problem("region %d: a new table is not spread over %s: it is on nodes %v of %v", id, label, nodes, free)
				}
			}
		}
	}
}

// checkNewLeader checks that failover or a drain lets a node lead against a rule only if no in-sync
// replica on a node without failures satisfies the rule.
func (c *cluster) checkNewLeader(id, leader uint64, before, earlier state.View) {
	t, region := readPlan(before).region(id)
	if leader == 0 || leader == leaderIn(region) || t.rules.letLead(c.node(leader)) {
		return
	}
	able := c.candidates(t.rules, before, earlier)
	for _, r := range region.GetReplicas() {
		if node := r.GetNodeId(); node != leaderIn(region) && r.GetInSync() && slices.Contains(able, node) && t.rules.letLead(c.node(node)) {
			c.problem("region %d: node %d leads against a rule, although node %d could: %v", id, leader, node, t.rules)
		}
	}
}
