package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// AddReplicaRequest is a request for one more replica of a region.
type AddReplicaRequest struct {
	// Have lists the nodes that already host a replica of the region. Add never chooses them.
	Have []metasrv.NodeID
	// Leaves is the node whose replica will be removed after the addition, or 0 if there is none.
	// The new replica may use the zone of this node.
	Leaves metasrv.NodeID
	// Busy lists the nodes that have reached their limit of concurrent copies. Add never chooses
	// them.
	Busy []metasrv.NodeID
	// Spared lists the nodes that Add chooses only if no equally suitable node is free.
	Spared []metasrv.NodeID
	// Table maps each node to the number of replicas of the region's table that it hosts.
	Table map[metasrv.NodeID]int
	// Shared maps each node to the number of the table's regions that it shares with the nodes that
	// keep their replica.
	Shared map[metasrv.NodeID]int
	// Rotation varies the tie-break between equally good nodes, like Request.Rotation.
	Rotation uint64
	// ReservedRCUs and ReservedWCUs are the read and write capacity units per second that the
	// replica reserves. Add prefers nodes with enough unreserved capacity. It falls back to other
	// nodes, because a reservation must not leave a region under-replicated.
	ReservedRCUs, ReservedWCUs uint64
	// Rules are the placement rules of the table.
	Rules []placement.Rule
	// Abilities are the abilities that the chosen node must have, even if LastCopy is set.
	Abilities metasrvpb.AbilitySet
	// SharedStore is the store that the chosen node must use, or 0 for its own disk.
	SharedStore metasrv.StoreID
	// Bytes is the size of the replica, or 0 if it is unknown.
	Bytes uint64
	// WCUs is the write rate of the region, in capacity units per second.
	WCUs float64
	// Ceiling excludes the nodes that Bytes or WCUs would fill too far.
	Ceiling placement.Ceiling
	// LastCopy reports that the region has only one replica left. If it is set, Add may violate the
	// placement rules when no compliant node is available.
	LastCopy bool
}

// ErrBusy is wrapped in the error that Add returns if the best nodes are at their limit of
// concurrent copies. The caller should retry later.
var ErrBusy = errors.New("the best datanodes are busy")

// Add chooses the node for one more replica of a region. It ranks nodes first by the constraints
// that the replica would violate, and then as Place does. A node that recently failed an
// instruction (NodeLoad.Unable) is a last resort, and is eligible only if NodeLoad.Retry is set.
//
// Add returns metasrv.ErrTooFewDatanodes if no node can take the replica. If the nodes with the
// fewest violations are busy, the error also wraps ErrBusy. Like Place, Add returns
// metasrv.ErrNodesNotHeard if a new metasrv leader is still waiting for heartbeats.
func (p Policy) Add(nodes []NodeLoad, a AddReplicaRequest) (Assignment, error) {
	s := newCandidateSearch(nodes, a.Rules)
	s.region.Abilities, s.region.SharedStore = a.Abilities, a.SharedStore
	chosen, err := s.bestCandidates(a)
	if err != nil {
		return Assignment{}, err
	}
	if others := slices.DeleteFunc(slices.Clone(chosen), func(o candidate) bool { return slices.Contains(a.Spared, o.ID) }); len(others) > 0 {
		chosen = others
	}
	if p.score == nil {
		p = policies[0]
	}
	d := s.domains()
	t := newTablePlacement(p, d, chosen, Request{Regions: 1, Rotation: a.Rotation}, 1)
	for _, n := range t.nodes {
		n.replicas, n.inputs.partnerBias = a.Table[n.load.ID], int64(a.Shared[n.load.ID])*sharedRegionScore
		n.score = p.score(n)
	}
	used := make([]int, d.count())
	for _, position := range s.region.Replicas {
		(&location{domains: d.appendDomains(nil, position)}).addToDomainCounts(used, 1)
	}
	best := slices.MinFunc(t.nodes, func(x, y *node) int { return t.compare(used, x, y) })
	return Assignment{Node: best.load.ID, Incarnation: best.load.Incarnation}, nil
}

// bestCandidates returns the nodes that can accept the new replica now with the fewest constraint
// violations.
func (s *candidateSearch) bestCandidates(a AddReplicaRequest) ([]candidate, error) {
	s.region.Size, s.region.Reserved = float64(a.Bytes), placement.Throughput{RCUs: float64(a.ReservedRCUs), WCUs: float64(a.ReservedWCUs)}
	empty := placement.Region{Rules: s.region.Rules}
	barredLeader := func(position int) placement.Constraints {
		return s.cluster.Check(&empty, placement.AddReplica(position)).Violates & placement.LeaderRules
	}
	for i := range s.nodes {
		if id := s.nodes[i].ID; id != a.Leaves && slices.Contains(a.Have, id) {
			s.region.Replicas = append(s.region.Replicas, i)
		}
	}
	hard := placement.HardConstraints
	if a.LastCopy {
		hard &^= placement.LabelRules
	}
	all, found := s.candidates(hard, false, func(n *NodeLoad) bool { return slices.Contains(a.Have, n.ID) })
	found.ceiling = a.Ceiling
	all = slices.DeleteFunc(all, func(o candidate) bool {
		switch {
		case !a.Ceiling.AllowsDisk(float64(o.DiskUsed+a.Bytes), float64(o.DiskBytes)):
			found.aboveDiskCeiling++
		case !a.Ceiling.AllowsWrites(o.WCUs, a.WCUs, float64(o.WCUsPerSecond)):
			found.aboveWriteCeiling++
		default:
			return false
		}
		return true
	})
	if !slices.ContainsFunc(s.region.Replicas, func(position int) bool { return barredLeader(position) == 0 }) {
		for i := range all {
			all[i].violates |= barredLeader(all[i].nodeIndex) // no other replica may lead, so prefer a node that may
		}
	}
	if len(all) > 0 {
		best := slices.MinFunc(all, candidate.compare)
		all = slices.DeleteFunc(all, func(o candidate) bool { return o.compare(best) > 0 })
	}
	if found.unknown > 0 && (len(all) == 0 || all[0].violates.HasAny(placement.LabelRules)) {
		return nil, metasrv.ErrNodesNotHeard.With("a replica needs another datanode, and the metasrv leader is new: %s", &found)
	}
	var busy []metasrv.NodeID
	all = slices.DeleteFunc(all, func(o candidate) bool {
		if slices.Contains(a.Busy, o.ID) {
			busy = append(busy, o.ID)
			return true
		}
		return o.Unable && !o.Retry
	})
	if len(all) > 0 {
		return all, nil
	}
	text := fmt.Sprintf("no datanode can take a replica beside those that have one (%s)", formatNodes(a.Have))
	if reasons := found.exclusions(""); len(reasons) > 0 {
		text += ". Other datanodes: " + strings.Join(reasons, ", ")
	} else if found.registered == 0 {
		text += ": there is no other datanode"
	}
	if len(busy) == 0 {
		return nil, metasrv.ErrTooFewDatanodes.With("%s", text)
	}
	return nil, busyError{metasrv.ErrTooFewDatanodes.With("%s; enough replicas are being copied from and to %s", text, formatNodes(busy))}
}

// compare orders two candidates, the better one first: by label rules, recent failures, and then
// the other violations.
func (o candidate) compare(other candidate) int {
	return cmp.Or(cmp.Compare(o.violates&placement.LabelRules, other.violates&placement.LabelRules),
		cmp.Compare(o.retryPenalty(), other.retryPenalty()), cmp.Compare(o.violates, other.violates))
}

// retryPenalty is a sort key: 0 for a node without recent failures, 1 for a failed node that may be
// retried, and otherwise 2.
func (o candidate) retryPenalty() int {
	if o.Unable && !o.Retry {
		return 2
	}
	return o.failurePenalty()
}

// busyError wraps an error so that it also matches ErrBusy.
type busyError struct{ error }

func (e busyError) Unwrap() []error { return []error{e.error, ErrBusy} }

// formatNodes formats node ids for messages: "node 1, node 2".
func formatNodes(ids []metasrv.NodeID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = "node " + id.String()
	}
	return strings.Join(names, ", ")
}
