package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/startup"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	undrained = metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
	draining  = metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
	drained   = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
)

const inQuarantine = "no datanode is removed during a quarantine; see: metactl quarantine show"

func label(n *metasrvpb.Node, key string) string { return n.GetInfo().GetLabels()[key] }

func isLive(n *metasrvpb.Node) bool { return n.State == metasrvpb.NodeState_NODE_STATE_LIVE }

func isDown(n *metasrvpb.Node) bool { return n.State == metasrvpb.NodeState_NODE_STATE_DOWN }

// isFaulty reports whether n may be unable to delete the replicas that have moved away.
func isFaulty(n *metasrvpb.Node) bool { return isDown(n) || n.Problem != "" }

func isAnonymous(n *metasrvpb.Node) bool {
	return label(n, metasrv.NodeNameLabel) == "" && label(n, ordinalLabel) == ""
}

// keepsVolume reports whether n must never be removed. Reports don't show the data of a group, and
// a fixed id can't return once it is removed.
func keepsVolume(n *metasrvpb.Node) bool {
	return n.GetInfo().GetGroup() != "" || label(n, startup.AutoIDLabel) != "true"
}

// isInUse reports whether n has replicas or may get some.
func isInUse(n *metasrvpb.Node) bool { return n.Drain == undrained || n.Replicas > 0 }

// leftovers names the data on the volume of a drained node, or returns "".
func leftovers(n *metasrvpb.Node) string {
	switch {
	case n.GetStat().GetRollbacks() > 0:
		return "rollback folders"
	case n.Replicas > 0, isLive(n) && !isFaulty(n) && (n.ReportedReplicas > 0 || n.GetStat().GetUnlistedReplicas() > 0):
		return "replicas"
	}
	return ""
}

// shrinkDatanodes drains the last datanode, retires its claim, and lowers the replicas.
func (o *snapshot) shrinkDatanodes() step {
	s := o.datanodes
	p := s.leaving()
	switch {
	case p == nil:
		return step{}
	case p.isRetired(), len(p.nodes) == 0 && p.isUnused():
		return s.scale(p.ordinal)
	case o.cluster.quarantined:
		return wait(inQuarantine)
	case len(p.nodes) == 1:
		return o.removeLast(p, p.nodes[0])
	case len(p.nodes) > 1:
		ids, _ := p.ids()
		return wait(fmt.Sprintf("the nodes %v all have the labels of pod %s; remove the outdated ones with: metactl node remove ID", ids, p.name))
	case (p.isPending() || o.isBroken(p) || o.isOutOfService(p)) && !slices.ContainsFunc(o.cluster.nodes, isAnonymous):
		return s.scale(p.ordinal) // it has never registered
	}
	return wait(o.whyUnknown(s, p))
}

// removeLast returns the next step to take away the last pod p, whose node is n.
func (o *snapshot) removeLast(p *slot, n *metasrvpb.Node) step {
	switch next := o.vacate(p, n); {
	case next.text != "":
		return next
	case n.GetInfo().GetGroup() != "" && !isDown(n) && !p.verdict.GetOk():
		return wait(fmt.Sprintf("the group %s may need %s; see: metactl group list", n.Info.Group, describeNode(p, n)))
	case keepsVolume(n), isFaulty(n), p.claim == nil:
		return o.datanodes.scale(p.ordinal)
	}
	return p.retire()
}

// vacate returns the next step to move all data off n, or nothing once that is done.
func (o *snapshot) vacate(p *slot, n *metasrvpb.Node) step {
	node := describeNode(p, n)
	stuck := slices.IndexFunc(o.cluster.procedures, func(r *metasrvpb.Procedure) bool {
		return r.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE && r.NodeId == n.Peer.Id && r.ExpectedEndMs == 0 && r.WaitingFor != ""
	})
	switch {
	case o.cluster.quarantined:
		return wait(inQuarantine)
	case n.Drain == undrained:
		return o.yieldOnFailure(o.datanodes.drain(p, n))
	case stuck >= 0:
		return wait(fmt.Sprintf("the drain of %s waits for %s; see: metactl status", node, o.cluster.procedures[stuck].WaitingFor))
	case n.Drain == draining:
		return wait(node + " is being drained; see: metactl procedure list")
	case leftovers(n) != "":
		return wait(fmt.Sprintf("%s is drained, but still has %s; see: metactl node get %d", node, leftovers(n), n.Peer.Id))
	case !isDown(n) && (!isLive(n) || n.Stat == nil):
		return wait(node + " has not reported what its volume has")
	}
	return step{}
}

func describeNode(p *slot, n *metasrvpb.Node) string {
	return fmt.Sprintf("node %d of pod %s", n.Peer.Id, p.name)
}

// drain records that the drain is the controller's, and then starts it.
func (s *set) drain(p *slot, n *metasrvpb.Node) step {
	return step{text: "draining " + describeNode(p, n), do: func(ctx context.Context, api clients) error {
		own := changes{drainKeyPrefix + strconv.FormatUint(n.Peer.Id, 10): &p.name}
		if err := api.kube.patch(ctx, statefulSets, s, patch{Metadata: metadataPatch{Annotations: own}}); err != nil {
			return err
		}
		_, err := api.metasrv.StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
			Reason:    program + " removes or replaces pod " + p.name,
			Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: n.Peer.Id}},
		})
		return err
	}}
}

// undrain ends the controller's own drains of nodes that are wanted again.
func (o *snapshot) undrain() (next step) {
	s := o.datanodes
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		suffix, isDrain := strings.CutPrefix(key, drainKeyPrefix)
		id, err := strconv.ParseUint(suffix, 10, 64)
		if !isDrain || err != nil {
			continue
		}
		switch p, n := s.findNode(id); {
		case p != nil && (p.ordinal >= s.target() || p.isReplaced() || id == o.cluster.replacing()):
		case p == nil || n.Drain == undrained:
			return annotate("forgetting the drain of node "+suffix, statefulSets, s, changes{key: nil})
		case n.Drain == draining || isLive(n):
			return call("undraining "+describeNode(p, n), metasrvClient.UndrainNode, &metasrvpb.UndrainNodeRequest{NodeId: id})
		case p.isReady():
			next = wait(describeNode(p, n) + " has not returned yet")
		}
	}
	return next
}

// cleanUpNodes removes the nodes of marked claims, and then the claims. It keeps a claim whose
// node may have data again, as after an undrain or a restore.
func (o *snapshot) cleanUpNodes() (next step) {
	mayHaveData := func(n *metasrvpb.Node) bool {
		return isInUse(n) || leftovers(n) != "" || o.cluster.quarantined && n.Drain == drained
	}
	for _, p := range o.datanodes.slots {
		switch {
		case !p.losesClaim():
		case slices.ContainsFunc(p.nodes, mayHaveData):
			return annotate("keeping the claim "+p.claim.Name+", because its node may have data", claims, p.claim, changes{retiredKey: nil, replacedKey: nil})
		case p.isRetired() && p.ordinal < o.datanodes.replicas():
		case len(p.nodes) == 0 || p.isRetired() && p.pod != nil:
			next = firstOf(next, o.deleteClaim(p))
		default:
			next = firstOf(next, o.yieldOnFailure(removeNode(p, p.nodes[0])))
		}
	}
	return next
}

func removeNode(p *slot, n *metasrvpb.Node) step {
	if n.Drain == draining { // as metasrv shows a node during its removal
		return wait(describeNode(p, n) + " is being removed; see: metactl procedure list")
	}
	return call("removing "+describeNode(p, n), metasrvClient.StartProcedure, &metasrvpb.StartProcedureRequest{
		Reason:    program + " deletes the volume of pod " + p.name,
		Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: &metasrvpb.RemoveNode{NodeId: n.Peer.Id}},
	})
}
