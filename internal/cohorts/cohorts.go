// Package cohorts decides when the data version of a cohort of datanodes rises, and raises it on
// the metasrv leader. Package heartbeat has the records, and checks each rise again.
//
// The version rises to the highest one that all datanodes of the cohort support, unless an operator
// holds it. Nodes that are down count, and drained nodes without replicas don't. After a restore,
// the version also rises to the highest one that a datanode has stored.
package cohorts

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// cohort has the inputs of the decision for one cohort.
type cohort struct {
	heartbeat.Cohort
	version uint32
	// heldAt is 0 without a hold.
	heldAt uint32
	// counted has the datanodes that must support a new version. drained has the others.
	counted []heartbeat.NodeStatus
	drained []uint64
	// stored is the highest version that a datanode has stored, or 0.
	stored      uint32
	hasReplicas bool
	// firstIncarnation is the lowest incarnation since the last restore, or 0 if there was none.
	firstIncarnation uint64
}

// List describes all cohorts, sorted by store and program.
func List(v state.View, nodes []heartbeat.NodeStatus, counts observed.Counts) (list []*metasrvpb.Cohort, err error) {
	all, err := gather(v, nodes, counts)
	for _, c := range all {
		list = append(list, c.describe())
	}
	return list, err
}

// PauseReason returns why no data version rises, or "".
func PauseReason(v state.View) string {
	switch {
	case v.ClusterVersion() < heartbeat.DataVersionsMinVersion:
		return fmt.Sprintf("data versions need cluster version %d, but the cluster has version %d. Upgrade all members",
			heartbeat.DataVersionsMinVersion, v.ClusterVersion())
	case control.Quarantined(v):
		return "the state was restored, and nobody has confirmed it. See: metactl quarantine show"
	}
	return ""
}

// gather returns all cohorts, sorted by store and program.
func gather(v state.View, nodes []heartbeat.NodeStatus, counts observed.Counts) ([]*cohort, error) {
	all := map[heartbeat.Cohort]*cohort{}
	get := func(id heartbeat.Cohort) *cohort {
		if all[id] == nil {
			all[id] = &cohort{Cohort: id, version: 1, firstIncarnation: state.IDRate.MinAfterRestore(v)}
		}
		return all[id]
	}
	for record, err := range heartbeat.Cohorts(v) {
		if err != nil {
			return nil, err
		}
		c := get(heartbeat.CohortOfRecord(record))
		c.version = record.DataVersion
		c.heldAt = record.HeldAt
	}
	for _, n := range nodes {
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			get(heartbeat.CohortOf(n.Record.GetInfo())).add(n, counts[uint64(n.ID)].Replicas > 0)
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *cohort) int {
		return cmp.Or(cmp.Compare(a.Store, b.Store), cmp.Compare(a.Program, b.Program))
	}), nil
}

func (c *cohort) add(n heartbeat.NodeStatus, hasReplicas bool) {
	c.stored = max(c.stored, n.StoredDataVersion)
	c.hasReplicas = c.hasReplicas || hasReplicas
	if !hasReplicas && n.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
		c.drained = append(c.drained, uint64(n.ID))
	} else {
		c.counted = append(c.counted, n)
	}
}

// supportedBy returns the range in a node's record. A record from before cluster version 6 has only
// version 1, which allows no rise.
func supportedBy(n heartbeat.NodeStatus) *metasrvpb.DataVersionRange {
	return n.Record.GetInfo().GetDataVersions()
}

// commonVersion returns the lowest of the highest versions of the counted nodes, up to the hold.
func (c *cohort) commonVersion() uint32 {
	version := cmp.Or(c.heldAt, math.MaxUint32)
	for _, n := range c.counted {
		version = min(version, max(1, supportedBy(n).GetHighest()))
	}
	return version
}

// obstacle returns why n keeps the cohort from rising to target, or "".
func (c *cohort) obstacle(n heartbeat.NodeStatus, target uint32) string {
	supported := supportedBy(n)
	switch {
	case !n.Heard && n.Record.GetIncarnation() < c.firstIncarnation:
		return "has not reported since the restore, and may run another program than its record says"
	case supported.GetHighest() <= c.version:
		return "supports only " + supported.Phrase()
	case c.hasReplicas && !supported.Contains(c.version):
		// Such a program can't read the replicas, and a rise would bar the programs that can.
		return fmt.Sprintf("supports only %s, but the replicas have version %d", supported.Phrase(), c.version)
	case target > c.version && !supported.Contains(target):
		return fmt.Sprintf("supports only %s, but the others can rise only to version %d", supported.Phrase(), target)
	case !n.Heard && n.State == metasrvpb.NodeState_NODE_STATE_UNKNOWN:
		return "has not reported to this metasrv leader yet"
	}
	return ""
}

// plan returns the command that raises the cohort's version, or nil.
func (c *cohort) plan(isRestored, isPaused bool) *storagepb.RaiseDataVersion {
	cmd := &storagepb.RaiseDataVersion{SharedStoreId: uint64(c.Store), Program: c.Program}
	if isRestored && c.stored > c.version {
		cmd.DataVersion = c.stored
		cmd.IsStored = true
		return cmd
	}
	cmd.DataVersion = c.commonVersion()
	cmd.DrainedNodeIds = c.drained
	isObstacle := func(n heartbeat.NodeStatus) bool { return c.obstacle(n, cmd.DataVersion) != "" }
	if isPaused || len(c.counted) == 0 || cmd.DataVersion <= c.version || slices.ContainsFunc(c.counted, isObstacle) {
		return nil
	}
	return cmd
}

func (c *cohort) describe() *metasrvpb.Cohort {
	d := &metasrvpb.Cohort{
		SharedStoreId: uint64(c.Store), Program: c.Program, DataVersion: c.version, HeldAt: c.heldAt, Datanodes: uint32(len(c.counted) + len(c.drained)),
	}
	for _, n := range c.counted {
		d.HighestSupported = max(1, d.HighestSupported, supportedBy(n).GetHighest())
	}
	if d.HighestSupported <= c.version {
		return d
	}
	target := c.commonVersion()
	for _, n := range c.counted {
		if reason := c.obstacle(n, target); reason != "" {
			d.AwaitedNodes = append(d.AwaitedNodes, &metasrvpb.AwaitedNode{NodeId: uint64(n.ID), Build: n.Record.GetInfo().GetBuild(), Reason: reason})
		}
	}
	return d
}
