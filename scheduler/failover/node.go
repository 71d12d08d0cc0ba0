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
	// minRescanBackoff is the first pause before a new scan of regions that no replica can lead.
	minRescanBackoff = time.Second
	// maxRescanBackoff is the longest such pause. The pause doubles after each scan, because a scan
	// of all routes of a node is expensive. If a failed node could help, its return ends the pause.
	maxRescanBackoff = 30 * time.Second
)

// failedNode has the result of the scan of a failed node.
type failedNode struct {
	// nextScan is the time of the next scan. backoff is the delay before it, or zero until the
	// first scan has ended.
	nextScan time.Time
	backoff  time.Duration
	// stuck counts the regions that no replica can lead, by reason.
	stuck map[string]int
	// waitsFor has the failed nodes that could lead some of these regions.
	waitsFor map[metasrv.NodeID]struct{}
	// scan is the running scan, or nil.
	scan *scan
}

// scan goes through all regions that a failed node led. It may take several rounds.
type scan struct {
	began     time.Time
	remaining []metasrv.TableID
	elected   int
	stuck     map[string]int
	waitsFor  map[metasrv.NodeID]struct{}
	// retrySoon is true if live nodes could lead some regions once they have reported them.
	retrySoon bool
}

// dueForScan returns the failed nodes that lead regions and must be scanned now. Nodes whose first
// scan has not ended come first.
func (f *Loop) dueForScan(failed []metasrv.NodeID, now time.Time) []metasrv.NodeID {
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
	changed, all := f.led.takeChanged()
	for node, k := range f.scans {
		_, itself := changed[node]
		if all || itself || slices.ContainsFunc(back, func(id metasrv.NodeID) bool { _, helps := k.waitsFor[id]; return helps }) {
			k.resetBackoff()
		}
	}
	var due []metasrv.NodeID
	for _, node := range failed {
		if k := f.scans[node]; f.led.leads(node) && (k == nil || k.scan != nil || !now.Before(k.nextScan)) {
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

// replaceLeaders elects leaders for the regions that a node led. more is true if the time of the
// round is used up and work is left.
func (f *Loop) replaceLeaders(ctx context.Context, p *planner, node metasrv.NodeID) (more bool, err error) {
	k := f.scans[node]
	if k == nil {
		k = &failedNode{}
		f.scans[node] = k
	}
	if current, ok := p.Registration(node); ok && !current.KeepsLeases {
		*k = failedNode{nextScan: p.Now.Add(minRescanBackoff), backoff: minRescanBackoff}
		why := router.StandstillUnleased // the node may still serve them
		if current.Group != "" {
			why = router.StandstillGroup // the next writer of the group will lead them
		}
		k.stuck = map[string]int{why: f.led.count(node)}
		return false, nil
	}
	if k.scan == nil {
		k.scan = &scan{
			began: p.Now, remaining: f.led.tables(node),
			stuck: map[string]int{}, waitsFor: map[metasrv.NodeID]struct{}{},
		}
	}
	s := k.scan
	var batch []takeover
	for len(s.remaining) > 0 && f.planned < f.budget {
		began := time.Now()
		if batch, err = f.successors(p, node, s, batch); err != nil {
			return false, err
		}
		s.remaining = s.remaining[1:]
		f.planned += time.Since(began)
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
	if len(s.remaining) > 0 {
		return true, nil
	}
	f.finishScan(k, node, p.Now)
	return false, nil
}

// successors adds the elections for the next table of a scan to batch.
func (f *Loop) successors(p *planner, node metasrv.NodeID, s *scan, batch []takeover) ([]takeover, error) {
	record, err := router.Outline(p.View, s.remaining[0])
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
		if t, why, ok := p.successor(record.Route, region); ok {
			batch = append(batch, t)
		} else {
			s.stuck[why]++
			s.recordAwaitedNodes(p, record.Route, region)
		}
	}
	return batch, nil
}

// recordAwaitedNodes records which nodes could help a region that no replica can lead.
func (l *scan) recordAwaitedNodes(p *planner, route *storagepb.RouteRecord, region *storagepb.RegionRecord) {
	l.retrySoon = l.retrySoon || route.GetUncleanFailover() // allowed when the other nodes are down
	for _, r := range region.GetReplicas() {
		node := metasrv.NodeID(r.GetNodeId())
		switch {
		case !r.GetInSync() || r.GetReplicaId() == region.GetLeaderReplicaId():
		case p.Tracker.HasFailed(node, p.Now):
			l.waitsFor[node] = struct{}{}
		default:
			l.retrySoon = true
		}
	}
}

// electAll carries out elections. Each command has at most router.MaxRegionChanges of them.
func (f *Loop) electAll(ctx context.Context, s *scan, batch []takeover) error {
	for part := range slices.Chunk(batch, router.MaxRegionChanges) {
		n, err := f.elect(ctx, part)
		s.elected += n
		if err != nil {
			return err
		}
	}
	return nil
}

// finishScan records the result of a complete scan.
func (f *Loop) finishScan(k *failedNode, node metasrv.NodeID, now time.Time) {
	s, first := k.scan, k.backoff == 0
	pause := min(max(minRescanBackoff, 2*k.backoff), maxRescanBackoff)
	if s.retrySoon || s.elected > 0 {
		pause = minRescanBackoff
	}
	*k = failedNode{nextScan: now.Add(pause), backoff: pause, stuck: s.stuck, waitsFor: s.waitsFor}
	if s.elected > 0 || len(s.stuck) > 0 && first {
		f.Log.Warn("a datanode has failed: others lead its regions, where that is possible", "node_id", uint64(node), "elected", s.elected,
			"without_leader", max(0, f.led.count(node)-s.elected), "took", time.Since(s.began))
	}
}
