package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// datanodeCauses returns the zones and the datanodes that are down. c must belong to the term t.
func datanodeCauses(
	t *control.Term, c *observed.Cluster, statuses []heartbeat.NodeStatus, counts observed.Counts, inSilentZone map[uint64]bool,
) []health.Problem {
	// With the first failure in a silent zone, its other datanodes count as down too.
	lostZones := map[string]bool{}
	for _, s := range statuses {
		if inSilentZone[uint64(s.ID)] && hasFailed(c, s) {
			lostZones[s.Record.GetInfo().GetLabels()["zone"]] = true
		}
	}
	var nodes []health.Datanode
	for _, s := range statuses {
		// A drained datanode may be stopped. While it runs, it shows that its zone is up.
		drained := s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
		if s.Role != metasrvpb.NodeRole_NODE_ROLE_DATANODE || drained && s.State != metasrvpb.NodeState_NODE_STATE_LIVE || s.HasLeft() {
			continue
		}
		info := s.Record.GetInfo()
		n := health.Datanode{
			ID: s.ID, Addr: s.Record.GetPeer().GetAddr(), Zone: info.GetLabels()["zone"],
			HasData: counts[uint64(s.ID)].Replicas > 0 || info.GetGroup() != "",
		}
		failed := hasFailed(c, s) || lostZones[n.Zone]
		if failed && !isFlapping(s) && !drained && !c.OmitsReplicaReport(uint64(s.ID)) {
			n.SilentSince = c.Now.Add(-t.Downtime(s, c.Now))
			n.HasStopped = !s.StoppingSince.IsZero()
			n.HasData = n.HasData || moves.CheckNoUnlistedData(c, s.Record) != nil
		}
		nodes = append(nodes, n)
	}
	return health.DatanodeCauses(nodes)
}

// isFlapping reports whether a datanode is on probation, and is not down.
func isFlapping(s heartbeat.NodeStatus) bool {
	return s.Fault.Cause == nodehealth.Flapping && s.State != metasrvpb.NodeState_NODE_STATE_DOWN
}

// hasFailed reports whether a datanode is down, or has been silent for longer than its leases.
func hasFailed(c *observed.Cluster, s heartbeat.NodeStatus) bool {
	return s.State == metasrvpb.NodeState_NODE_STATE_DOWN || s.Record.GetInfo().GetKeepsLeases() && c.Tracker.HasFailed(s.ID, c.Now)
}

// frontendCauses returns a cause if frontends are registered, and all of them are down.
func frontendCauses(statuses []heartbeat.NodeStatus) []health.Problem {
	var down []string
	for _, s := range statuses {
		switch {
		case s.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		case s.State != metasrvpb.NodeState_NODE_STATE_DOWN:
			return nil
		default:
			down = append(down, s.ID.String())
		}
	}
	if len(down) == 0 {
		return nil
	}
	return []health.Problem{health.FrontendsDown(down)}
}

// memberRoles returns the id of each member, and whether it votes.
func (s *snapshot) memberRoles() []health.Member {
	var members []health.Member
	for _, other := range s.members {
		members = append(members, health.Member{ID: other.Record.GetId(), Voter: other.Voter})
	}
	return members
}

// storeVersionCauses returns one cause if the regions of a shared store wait for a datanode
// that supports their data version.
func storeVersionCauses(c *observed.Cluster, nodes []heartbeat.NodeStatus, counts observed.Counts) []health.Problem {
	for _, n := range nodes {
		store := heartbeat.CohortOf(n.Record.GetInfo()).Store
		if !n.LacksDataVersion || n.State != metasrvpb.NodeState_NODE_STATE_LIVE || c.MissingDataVersion(store) == 0 {
			continue
		}
		ownsRegions := func(owner heartbeat.NodeStatus) bool {
			return owner.Record.GetInfo().GetSharedStoreId() == uint64(store) && counts[uint64(owner.ID)].Replicas > 0
		}
		if slices.ContainsFunc(nodes, ownsRegions) {
			return []health.Problem{health.StoreLacksDataVersion(store, n.ID, n.CohortVersion)}
		}
	}
	return nil
}
