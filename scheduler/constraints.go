package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// ToPlacementNode converts n to a placement.Node.
func (n *NodeLoad) ToPlacementNode() placement.Node {
	labels := n.Info.GetLabels()
	if labels == nil && n.Zone+n.Rack+n.Host != "" {
		labels = map[string]string{"zone": n.Zone, "rack": n.Rack, "host": n.Host}
	}
	reserved := placement.Throughput{RCUs: float64(n.ReservedRCUs), WCUs: float64(n.ReservedWCUs)}
	used := reserved
	if n.expectedReads() > used.RCUs { // false for NaN
		used.RCUs = n.expectedReads()
	}
	if n.expectedWrites() > used.WCUs {
		used.WCUs = n.expectedWrites()
	}
	return placement.Node{
		Labels: labels, Draining: n.Draining, Abilities: metasrvpb.AbilitiesOf(n.Info.GetAbilities()...),
		SharedStore: metasrv.StoreID(n.Info.GetSharedStoreId()), LacksDataVersion: n.LacksDataVersion,
		Available: n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND && !n.Grouped && !n.Draining,
		Disk:      float64(n.DiskBytes), DiskUsed: float64(n.DiskUsed),
		Capacity: placement.Throughput{RCUs: float64(n.RCUsPerSecond), WCUs: float64(n.WCUsPerSecond)}, Reserved: reserved, Used: used,
	}
}

// NewPlacementCluster builds a placement.Cluster from nodes, keeping their order, and from a
// table's placement rules. It also returns an empty placement.Region to which all these rules
// apply.
func NewPlacementCluster(nodes []NodeLoad, rules []placement.Rule) (*placement.Cluster, placement.Region) {
	all := make([]placement.Node, len(nodes))
	for i := range nodes {
		all[i] = nodes[i].ToPlacementNode()
	}
	var region placement.Region
	for i := range rules {
		region.Rules = append(region.Rules, i)
	}
	return placement.New(all, rules), region
}

// candidate is a live datanode that could get a replica.
type candidate struct {
	*NodeLoad
	// nodeIndex is the node's index in candidateSearch.nodes.
	nodeIndex int
	// violates is the set of constraints that a replica on this node would violate.
	violates placement.Constraints
}

// isLastResort reports whether the node should be avoided if possible, because it failed an
// instruction or its disk is nearly full.
func (o candidate) isLastResort() bool { return o.Unable || o.violates.HasAny(placement.DiskHeadroom) }

// candidateSearch finds the candidate nodes for the replicas of a table.
type candidateSearch struct {
	nodes   []NodeLoad
	rules   []placement.Rule
	cluster *placement.Cluster
	// region is the region for which a replica is being placed.
	region placement.Region
}

func newCandidateSearch(nodes []NodeLoad, rules []placement.Rule) *candidateSearch {
	s := &candidateSearch{nodes: nodes, rules: rules}
	s.cluster, s.region = NewPlacementCluster(nodes, rules)
	return s
}

func (s *candidateSearch) domains() domainIndex {
	return domainIndex{levels: s.cluster.DomainLevels(s.region.Rules), stride: 2 * len(s.nodes)}
}

// candidates returns the datanodes that violate none of the constraints in hard, sorted by id. It
// leaves out the nodes for which skip returns true. skip may be nil.
func (s *candidateSearch) candidates(hard placement.Constraints, allowLegacy bool, skip func(*NodeLoad) bool) (all []candidate, c nodeCounts) {
	c.rules, c.store, all = s.rules, s.region.SharedStore, make([]candidate, 0, len(s.nodes))
	for i := range s.nodes {
		n := &s.nodes[i]
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND || n.Grouped || skip != nil && skip(n) {
			continue
		}
		if s.cluster.Nodes[i].SharedStore != s.region.SharedStore {
			c.registered, c.otherStore = c.registered+1, c.otherStore+1
			continue
		}
		if !c.addAndCheckLive(n) {
			continue
		}
		o := candidate{NodeLoad: n, nodeIndex: i, violates: s.cluster.Check(&s.region, placement.AddReplica(i)).Violates}
		switch barred := o.violates & hard; {
		case n.Legacy && !allowLegacy:
			c.legacy++
		case barred.HasAny(placement.NotDraining):
			c.draining++
		case barred.HasAny(placement.DiskSpace):
			c.full++
		case n.LacksDataVersion:
			c.withoutDataVersion = append(c.withoutDataVersion, n.ID)
		case barred.HasAny(placement.Abilities):
			c.lacking, c.missing = append(c.lacking, n.ID), c.missing|s.region.Abilities.MissingIn(n.Info)
		case barred != 0:
			c.forbidden++
		default:
			all = append(all, o)
		}
	}
	sortByID(all)
	return all, c
}

// nodeCounts counts the datanodes by liveness state and by reason for exclusion, for error
// messages.
type nodeCounts struct {
	registered, live, suspect, down, unknown, legacy, full, draining, unable, forbidden int
	// otherStore counts the nodes that don't use store.
	otherStore int
	store      metasrv.StoreID
	// aboveDiskCeiling and aboveWriteCeiling count the nodes that ceiling excludes.
	aboveDiskCeiling, aboveWriteCeiling int
	ceiling                             placement.Ceiling
	// rules are the table's placement rules, which the message cites.
	rules []placement.Rule
	// lacking lists the live nodes that lack some of the abilities in missing.
	lacking []metasrv.NodeID
	missing metasrvpb.AbilitySet
	// withoutDataVersion lists the live nodes that lack the data version of their cohort.
	withoutDataVersion []metasrv.NodeID
}

// addAndCheckLive adds n to the counter for its liveness state, and reports whether n is live.
func (c *nodeCounts) addAndCheckLive(n *NodeLoad) bool {
	c.registered++
	switch n.State {
	case metasrvpb.NodeState_NODE_STATE_LIVE:
		c.live++
		c.unable += n.failurePenalty()
		return true
	case metasrvpb.NodeState_NODE_STATE_SUSPECT:
		c.suspect++
	case metasrvpb.NodeState_NODE_STATE_DOWN:
		c.down++
	default:
		c.unknown++
	}
	return false
}

// String formats the counts for messages, such as "3 registered: 1 live, 2 down".
func (c *nodeCounts) String() string {
	if c.registered == 0 {
		return "none is registered"
	}
	parts := append([]string{fmt.Sprintf("%d live", c.live)}, c.exclusions("of the live ")...)
	return fmt.Sprintf("%d registered: %s", c.registered, strings.Join(parts, ", "))
}

// exclusions returns a text such as "2 down" for each reason that excludes datanodes. ofLive
// precedes the reasons that exclude live datanodes.
func (c *nodeCounts) exclusions(ofLive string) (parts []string) {
	for _, part := range []struct {
		count int
		what  string
	}{
		{c.otherStore, c.describeOtherStore()},
		{c.suspect, "suspect"},
		{c.down, "down"},
		{c.unknown, "not heard yet by the new metasrv leader"},
		{c.full, ofLive + "with a full disk"},
		{c.aboveDiskCeiling, ofLive + fmt.Sprintf("would use more than %.0f %% of their disk", 100*c.ceiling.Disk)},
		{c.aboveWriteCeiling, ofLive + fmt.Sprintf("would use more than %.0f %% of their write capacity", 100*c.ceiling.Writes)},
		{c.unable, ofLive + "avoided, because they failed to execute instructions"},
		{c.draining, ofLive + "drained, or being drained"},
		{c.legacy, ofLive + "speak only the GreptimeDB protocol"},
		{len(c.lacking), ofLive + c.describeLacking()},
		{len(c.withoutDataVersion), ofLive + "without the data version of their cohort (" + formatFirstNodes(c.withoutDataVersion) + "; see: metactl status)"},
		{c.forbidden, ofLive + "forbidden by " + FormatLabelRules(c.rules)},
	} {
		if part.count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", part.count, part.what))
		}
	}
	return parts
}

func (c *nodeCounts) describeOtherStore() string {
	if c.store == 0 {
		return "only for tables on shared storage"
	}
	return fmt.Sprintf("without shared store %d", c.store)
}

// describeLacking names the missing abilities, and the first nodes that lack them.
func (c *nodeCounts) describeLacking() string {
	return fmt.Sprintf("without %s (upgrade %s)", c.missing.Phrase(), formatFirstNodes(c.lacking))
}

// formatFirstNodes names the nodes with the lowest ids.
func formatFirstNodes(nodes []metasrv.NodeID) string {
	const maxNamed = 5
	return formatNodes(slices.Sorted(slices.Values(nodes))[:min(len(nodes), maxNamed)])
}

// FormatLabelRules formats the rules that restrict replicas by node label, for use in error
// messages.
func FormatLabelRules(rules []placement.Rule) string {
	var names []string
	for _, r := range slices.DeleteFunc(slices.Clone(rules), func(r placement.Rule) bool { return r.Leaders || r.FormatConditions() == "" }) {
		names = append(names, fmt.Sprintf("%q (%s)", r.Name, r.FormatConditions()))
	}
	return "the placement rule " + strings.Join(names, " or ") + "; see: metactl scheduler rule list"
}
