package observed

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// blockedRegion describes a region that serves no request until a node runs another program. It
// returns false for other regions.
func (c *Cluster) blockedRegion(region *storagepb.RegionRecord) (found nodehealth.BlockedRegion, ok bool) {
	_, _ = c.Nodes() // after an error, no blocked replica is known
	if region == nil || len(c.blocked)+len(c.openings) == 0 {
		return found, false
	}
	found.SharedStore = c.SharedStore(region)
	if found.SharedStore != 0 {
		found.Blocked, ok = c.blockedOpening(region)
		return found, ok
	}
	if !c.AwaitsBuild(region) {
		return found, false
	}
	for _, r := range region.Replicas {
		if b, blocked := c.blockOf(r); blocked && r.InSync && explainsBetter(b, found.Blocked) {
			found.Blocked = b
		}
	}
	for _, r := range region.Replicas {
		b, blocked := c.blockOf(r)
		needsAnother := blocked && (b.NeedsSnapshot || b.Need() != found.Need())
		condition := c.Condition(r)
		if !r.InSync || condition.Gone() || needsAnother {
			continue
		}
		found.Nodes = append(found.Nodes, metasrv.NodeID(r.NodeId))
		if condition == router.Failed || condition == router.Down {
			found.Stopped = metasrv.NodeID(r.NodeId)
		}
	}
	slices.Sort(found.Nodes)
	return found, true
}

// explainsBetter prefers a replica that a program can unblock, and then one with a cause. other may
// be the zero value.
func explainsBetter(b, other nodehealth.Blocked) bool {
	if other.Node != 0 && b.NeedsSnapshot != other.NeedsSnapshot {
		return other.NeedsSnapshot
	}
	return other.Cause == ""
}

// regionsWithBlockedReplicas returns the regions that blocked replicas or openings may concern,
// sorted.
func (c *Cluster) regionsWithBlockedReplicas() []metasrv.RegionID {
	regions := slices.Collect(maps.Keys(c.openings))
	for _, blocked := range c.blocked {
		for _, b := range blocked {
			regions = append(regions, b.Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions)
}

// BlockedReplicas returns the regions that serve no request because of blocked replicas, and the
// blocked replicas of the other regions. Reports with a cause come first. Tracker must be set.
func (c *Cluster) BlockedReplicas() (regions []nodehealth.BlockedRegion, replicas []nodehealth.Blocked) {
	if len(c.Tracker.BlockedReplicas(c.Now))+len(c.Tracker.BlockedOpenings().Load()) == 0 {
		return nil, nil // don't load the nodes
	}
	_, _ = c.Nodes() // after an error, no blocked replica is known
	for _, id := range c.regionsWithBlockedReplicas() {
		region, _ := c.Region(id) // the list of regions reports the error
		if found, ok := c.blockedRegion(region); ok {
			regions = append(regions, found)
			continue
		}
		for _, r := range region.GetReplicas() {
			if b, ok := c.blockOf(r); ok {
				replicas = append(replicas, b)
			}
		}
	}
	causeFirst := func(a, b nodehealth.Blocked) int { return cmp.Compare(min(1, len(b.Cause)), min(1, len(a.Cause))) }
	slices.SortStableFunc(regions, func(a, b nodehealth.BlockedRegion) int { return causeFirst(a.Blocked, b.Blocked) })
	slices.SortStableFunc(replicas, causeFirst)
	return regions, replicas
}

// blockedProblem is Problems.Of for a region that blockedRegion has returned as found.
func (c *Cluster) blockedProblem(region *storagepb.RegionRecord, found nodehealth.BlockedRegion) string {
	clauses := []string{"it can't be opened, because " + found.Reason()}
	if found.SharedStore == 0 {
		clauses = c.reportedProblems(region)
		for _, r := range region.Replicas {
			if condition := c.Condition(r); condition == router.Failed || condition == router.Down {
				clauses = append(clauses, fmt.Sprintf("node %d sends no heartbeats", r.NodeId))
			}
		}
	}
	return strings.Join(clauses, "; ") + "; nobody can read or write. " + found.Remedy()
}

// countBlocked returns the number of blocked replicas of region, and how many of them are in sync.
// It includes the followers that wait behind a query.
func (c *Cluster) countBlocked(region *storagepb.RegionRecord) (all, inSync int) {
	for _, r := range region.Replicas {
		if !c.IsBlocked(r) && (!c.Fault(region, r).IsQuery() || r.ReplicaId == region.LeaderReplicaId) {
			continue
		}
		all++
		if r.InSync {
			inSync++
		}
	}
	return all, inSync
}

// addBlocked counts region as unwritable if it waits for another program, and reports whether it
// does. The remedy has no step, because the problem of the blocked region names the program.
func (u *RegionHealthCounter) addBlocked(region *storagepb.RegionRecord) bool {
	_, blocked := u.cluster.blockedRegion(region)
	if blocked {
		u.Regions++
		u.Fewest = 0
		u.ForWaiting.add(region, remedyStep{})
	}
	return blocked
}
