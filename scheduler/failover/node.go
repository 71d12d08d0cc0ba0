package failover

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// minRescanBackoff is the initial delay before retrying the regions of a failed node that could
	// not fail over.
	minRescanBackoff = time.Second
	// maxRescanBackoff caps the delay between scans of a failed node's regions. The delay doubles
	// after each scan, because reading all routes of a node is expensive. The delay is reset when a
	// node with an in-sync replica recovers.
	maxRescanBackoff = 30 * time.Second
)

// failedNode tracks the failover of one failed node's regions.
type failedNode struct {
	// nextScan is the time of the next scan. backoff is the current delay between scans, or zero
	// until the first scan completes.
	nextScan time.Time
	backoff  time.Duration
	// stuckRegions counts the regions that could not fail over, by reason.
	stuckRegions map[string]int
	// awaitedNodes is the set of other failed nodes whose recovery could let a stuck region fail
	// over.
	awaitedNodes map[metasrv.NodeID]struct{}
	// scan is the running scan, or nil.
	scan *regionScan
}

// regionScan is the state of one pass over the regions that a failed node led. A pass may span
// several rounds.
type regionScan struct {
	began           time.Time
	remainingTables []metasrv.TableID
	elected         int
	stuckRegions    map[string]int
	awaitedNodes    map[metasrv.NodeID]struct{}
	// retrySoon disables the backoff for the next scan, for example because a live node has yet to
	// report its replica.
	retrySoon bool
}

// nodesDueForScan returns the failed nodes that still lead regions and are due for a scan. Nodes
// that have never been fully scanned come first.
func (f *Loop) nodesDueForScan(failed []metasrv.NodeID, now time.Time) []metasrv.NodeID {
	before := f.failed
	f.failed = make(map[metasrv.NodeID]struct{}, len(failed))
	for _, node := range failed {
		f.failed[node] = struct{}{}
		if _, known := before[node]; !known {
			f.metrics.failures.Inc()
		}
	}
	var back []metasrv.NodeID
	for node := range before {
		if _, still := f.failed[node]; !still {
			back = append(back, node)
			delete(f.scans, node)
		}
	}
	changed, all := f.leaderIndex.takeChangedNodes()
	for node, k := range f.scans {
		_, itself := changed[node]
		if all || itself || slices.ContainsFunc(back, func(id metasrv.NodeID) bool { _, helps := k.awaitedNodes[id]; return helps }) {
			k.resetBackoff()
		}
	}
	var due []metasrv.NodeID
	for _, node := range failed {
		if k := f.scans[node]; f.leaderIndex.leadsAnyRegion(node) && (k == nil || k.scan != nil || !now.Before(k.nextScan)) {
			due = append(due, node)
		}
	}
	seen := func(node metasrv.NodeID) int {
		if k := f.scans[node]; k != nil && k.backoff > 0 {
			return 1
		}
		return 0
	}
	slices.SortFunc(due, func(a, b metasrv.NodeID) int { return cmp.Or(cmp.Compare(seen(a), seen(b)), cmp.Compare(a, b)) })
	return due
}

// resetBackoff brings the next scan of the node forward, after a change that may make an election
// possible.
func (k *failedNode) resetBackoff() {
	if k.scan != nil {
		k.scan.retrySoon = true
	}
	if k.backoff > minRescanBackoff {
		k.nextScan, k.backoff = k.nextScan.Add(minRescanBackoff-k.backoff), minRescanBackoff
	}
}

// replaceLeaders elects new leaders for the regions of the given failed node. more reports that the
// round's time budget ran out with work remaining.
func (f *Loop) replaceLeaders(ctx context.Context, p *planner, node metasrv.NodeID) (more bool, err error) {
	k := f.scans[node]
	if k == nil {
		k = &failedNode{}
		f.scans[node] = k
	}
	if current, ok := p.Registration(node); ok && !current.KeepsLeases {
		*k = failedNode{nextScan: p.Now.Add(minRescanBackoff), backoff: minRescanBackoff}
		why := router.StandstillUnleased // without leases, the node may still be serving its regions
		if current.Group != "" {
			why = router.StandstillGroup // the group's next writer will take over the regions
		}
		k.stuckRegions = map[string]int{why: f.leaderIndex.regionCount(node)}
		return false, nil
	}
	if k.scan == nil {
		k.scan = &regionScan{
			began: p.Now, remainingTables: f.leaderIndex.tablesLedBy(node),
			stuckRegions: map[string]int{}, awaitedNodes: map[metasrv.NodeID]struct{}{},
		}
	}
	s := k.scan
	var batch []plannedElection
	for len(s.remainingTables) > 0 && f.planningTimeUsed < f.planningBudget {
		began := time.Now()
		if batch, err = f.appendTableElections(p, node, s, batch); err != nil {
			return false, err
		}
		s.remainingTables = s.remainingTables[1:]
		f.planningTimeUsed += time.Since(began)
		if len(batch) < router.MaxRegionChanges {
			continue
		}
		if err := f.electAll(ctx, s, batch); err != nil {
			return false, err
		}
		batch = batch[:0]
	}
	if err := f.electAll(ctx, s, batch); err != nil {
		return false, err
	}
	if len(s.remainingTables) > 0 {
		return true, nil
	}
	f.finishScan(k, node, p.Now)
	return false, nil
}

// appendTableElections plans an election for each region that node leads in the next table of s,
// and appends the elections to batch.
func (f *Loop) appendTableElections(p *planner, node metasrv.NodeID, s *regionScan, batch []plannedElection) ([]plannedElection, error) {
	record, err := router.GetWithoutColumns(p.View, s.remainingTables[0])
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return batch, nil // only PUBLIC tables are served
	}
	if err != nil {
		return nil, err
	}
	for _, region := range record.Route.GetRegions() {
		if observed.LeaderNode(region) != node {
			continue
		}
		if t, why, ok := p.planElection(record.Route, region); ok {
			batch = append(batch, t)
		} else {
			s.stuckRegions[why]++
			s.recordAwaitedNodes(p, record.Route, region)
		}
	}
	return batch, nil
}

// recordAwaitedNodes records what a region that could not fail over is waiting for. For each
// in-sync follower, it adds the node to awaitedNodes if the node has failed, and sets retrySoon
// otherwise.
func (l *regionScan) recordAwaitedNodes(p *planner, route *storagepb.RouteRecord, region *storagepb.RegionRecord) {
	l.retrySoon = l.retrySoon || route.GetUncleanFailover() // unclean failover becomes possible once nodes are declared down
	l.retrySoon = l.retrySoon || router.IsShared(route)     // any new node may take it
	for _, r := range region.GetReplicas() {
		node := metasrv.NodeID(r.GetNodeId())
		switch {
		case !r.GetInSync() || r.GetReplicaId() == region.GetLeaderReplicaId():
		case p.Tracker.HasFailed(node, p.Now):
			l.awaitedNodes[node] = struct{}{}
		default:
			l.retrySoon = true
		}
	}
}

// electAll proposes the elections in batch, in chunks of at most router.MaxRegionChanges.
func (f *Loop) electAll(ctx context.Context, s *regionScan, batch []plannedElection) error {
	for part := range slices.Chunk(batch, router.MaxRegionChanges) {
		n, err := f.elect(ctx, part)
		s.elected += n
		if err != nil {
			return err
		}
	}
	return nil
}

// finishScan stores the result of k's completed scan, and schedules the next scan.
func (f *Loop) finishScan(k *failedNode, node metasrv.NodeID, now time.Time) {
	s, first := k.scan, k.backoff == 0
	pause := min(max(minRescanBackoff, 2*k.backoff), maxRescanBackoff)
	if s.retrySoon || s.elected > 0 {
		pause = minRescanBackoff
	}
	*k = failedNode{nextScan: now.Add(pause), backoff: pause, stuckRegions: s.stuckRegions, awaitedNodes: s.awaitedNodes}
	if s.elected > 0 || len(s.stuckRegions) > 0 && first {
		f.Log.Warn("a datanode has failed: others lead its regions, where that is possible", "node_id", uint64(node), "elected", s.elected,
			"without_leader", max(0, f.leaderIndex.regionCount(node)-s.elected), "took", time.Since(s.began))
	}
}
