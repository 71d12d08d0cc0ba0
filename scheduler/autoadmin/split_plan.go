package autoadmin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	splitPolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_SPLIT
	// maxSplits is the number of splits and merges that the policy runs at once.
	maxSplits = 2
	// maxSplitAdvice limits the open advice to split large regions, and the open advice to merge.
	maxSplitAdvice = 8
	// splitRestWindows is the cooldown of a table after a split, in load windows. The loads of the
	// halves are measured by then.
	splitRestWindows = 2
	// A hash table is doubled only if one of this many regions needs it, since all rows are copied.
	regionsPerHashSplit = 8
	// maxLargeTables is the number of tables with large regions that one plan examines.
	maxLargeTables = 1000
)

// isRepartition reports whether d splits or merges regions.
func isRepartition(d *metasrvpb.Decision) bool {
	return d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION || d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MERGE_REGIONS
}

// splitPlanner chooses the splits of one plan.
type splitPlanner struct {
	*balancer
	m   *roundState
	c   *clusterModel
	lim *admissionLimits
	// busyTables has the tables that are being split, merged or truncated, or are about to be.
	busyTables map[metasrv.TableID]bool
	// needed counts the regions of each table that are too busy or too large.
	needed map[metasrv.TableID]int
	rules  map[metasrv.TableID]*metasrvpb.PartitionRule
}

func (b *balancer) newSplitPlanner(m *roundState, c *clusterModel, lim *admissionLimits) splitPlanner {
	return splitPlanner{b, m, c, lim, m.repartitionedTables(), map[metasrv.TableID]int{}, map[metasrv.TableID]*metasrvpb.PartitionRule{}}
}

// planSplits admits splits of the busy regions, and then of the largest ones. It adds them to a,
// and returns all splits that it has considered.
func (b *balancer) planSplits(m *roundState, c *clusterModel, lim *admissionLimits, busy []proposal, a *admissionResult) []proposal {
	s := b.newSplitPlanner(m, c, lim)
	advice := 0
	for id, d := range m.splitAdvice {
		if d.State != metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
			s.busyTables[id.Table()] = true
		} else if d.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE {
			advice++
		}
	}
	planned := map[uint64]bool{}
	for _, p := range a.accepted {
		planned[p.RegionId] = true
	}
	for _, p := range busy {
		s.needed[metasrv.RegionID(p.decision.RegionId).Table()]++
	}
	wanted, auto := slices.Concat(busy, s.largeRegions()), m.Mode(splitPolicy) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
	for _, p := range wanted {
		d, id := p.decision, metasrv.RegionID(p.decision.RegionId)
		bySize := d.Cause == metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE
		if planned[d.RegionId] || m.splitAdvice[id].GetKind() == d.Kind || !auto && bySize && advice >= maxSplitAdvice {
			continue
		}
		why := lim.splitBackoffReason(d)
		if why == "" && (auto || bySize) { // a region that is too busy is worth naming even if metasrv can't split it
			why = s.obstacleOrKey(d)
		}
		if auto {
			why = cmp.Or(why, s.waitReason(d))
		}
		if why != "" {
			a.heldReasons[id] = cmp.Or(a.heldReasons[id], why)
			continue
		}
		delete(a.heldReasons, id)
		d.State, planned[d.RegionId], a.accepted = metasrvpb.DecisionState_DECISION_STATE_PROPOSED, true, append(a.accepted, d)
		if auto {
			d.State, s.busyTables[id.Table()] = metasrvpb.DecisionState_DECISION_STATE_ADMITTED, true
		} else if bySize {
			advice++
		}
	}
	return wanted
}

// largeRegions returns a split for the largest region of each table, if it is above the limit. The
// largest comes first. Regions that can't be split now give way to others.
func (s *splitPlanner) largeRegions() (splits []proposal) {
	type candidate struct {
		position int
		rank     float64
	}
	var candidates []candidate
	limit := float64(s.m.SplitBytes) / 1e6
	for _, t := range s.c.tables {
		best, large := candidate{}, 0
		for i := t.first; i < t.first+t.index.Len(); i++ {
			r := &s.c.Regions[i]
			if r.MB <= limit || r.Fixed && !s.c.awaitsReview[i] {
				continue
			}
			large++
			rank := r.MB
			if s.lim.backsOff(splitAttempt{s.c.regionID(i), metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION, true}) || s.c.unableNode(r) != nil {
				rank = limit
			}
			if rank > best.rank {
				best = candidate{i, rank}
			}
		}
		if large > 0 {
			candidates, s.needed[t.id] = append(candidates, best), max(s.needed[t.id], large)
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.rank, a.rank) })
	for _, c := range candidates[:min(len(candidates), maxLargeTables)] {
		why := fmt.Sprintf("the region has %.0f MB, and the limit is %.0f MB", s.c.Regions[c.position].MB, limit)
		d := s.c.newRepartition(s.m, metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION, c.position, why)
		d.Cause = metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE
		splits = append(splits, proposal{decision: d})
	}
	return splits
}

func (c *clusterModel) newRepartition(m *roundState, kind metasrvpb.DecisionKind, position int, why string) *metasrvpb.Decision {
	return &metasrvpb.Decision{
		Policy: splitPolicy, Kind: kind, RegionId: uint64(c.regionID(position)), FromNodeId: c.Nodes[c.Regions[position].Replicas[0]].ID,
		Reason: why, DecidedAtMs: m.now.UnixMilli(),
	}
}

// unableNode returns a node of r that can't split or merge regions, or nil.
func (c *clusterModel) unableNode(r *balance.Region) *balance.Node {
	for _, n := range r.Replicas {
		if c.Nodes[n].Abilities&metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION) == 0 {
			return &c.Nodes[n]
		}
	}
	return nil
}

// obstacle returns why a split is impossible or not worth its cost, as far as that is known without
// the keys. Otherwise it returns "".
func (s *splitPlanner) obstacle(id metasrv.RegionID) string {
	if n := s.c.unableNode(&s.c.Regions[s.c.regionIndex(id)]); n != nil {
		return fmt.Sprintf("region %s is not split, because datanode %d can't split regions. Upgrade the datanode", id, n.ID)
	}
	table := id.Table()
	rule, cached := s.rules[table]
	if !cached {
		rule = s.m.partitionRule(table)
		s.rules[table] = rule
	}
	switch regions := int(rule.GetHash().GetPartitions()); {
	case rule.GetExpression() != nil:
		return fmt.Sprintf("region %s is not split, because its table is partitioned by expressions", id)
	case regions > regionsPerHashSplit*s.needed[table]:
		return fmt.Sprintf("region %s is not split, because that doubles all %d regions of its table for the sake of %d. To do it anyway: metactl region split %s",
			id, regions, s.needed[table], id)
	}
	return ""
}

// obstacleOrKey is like obstacle. But if a hash table is not worth doubling, it names the key that
// causes d, once a check has found one.
func (s *splitPlanner) obstacleOrKey(d *metasrvpb.Decision) string {
	id := metasrv.RegionID(d.RegionId)
	why := s.obstacle(id)
	if why == "" || s.rules[id.Table()].GetHash() == nil || s.c.unableNode(&s.c.Regions[s.c.regionIndex(id)]) != nil {
		return why
	}
	return cmp.Or(s.keyChecks.refusal(d, s.m.now), why)
}

// waitReason returns why an automatic split must wait, or "".
func (s *splitPlanner) waitReason(d *metasrvpb.Decision) string {
	table := metasrv.RegionID(d.RegionId).Table()
	if s.m.Basis == usage.Assumed && d.Cause != metasrvpb.AdviceCause_ADVICE_CAUSE_REGION_SIZE {
		return "no region is split for its load, because datanodes report neither their capacity nor their CPU usage"
	}
	if until := s.repartitionedAt[table].Add(splitRestWindows * s.window); s.m.now.Before(until) {
		return fmt.Sprintf("table %d rests until %s, because its regions have changed", table, formatTime(until))
	}
	return cmp.Or(s.lim.waitReason(d, false), splitLimitReason(s.busyTables, table))
}

// splitLimitReason returns why a table can't be split or merged beside the busy tables, or "".
func splitLimitReason(busy map[metasrv.TableID]bool, table metasrv.TableID) string {
	switch {
	case busy[table]:
		return fmt.Sprintf("other regions of table %d are being split or merged", table)
	case len(busy) >= maxSplits:
		return fmt.Sprintf("%d splits or merges are under way, which is the limit", maxSplits)
	}
	return ""
}

// repartitionedTables returns the tables whose regions a running procedure replaces.
func (m *roundState) repartitionedTables() map[metasrv.TableID]bool {
	tables := map[metasrv.TableID]bool{}
	for _, r := range m.procedures {
		if rep := r.Spec.GetRepartition(); rep != nil {
			tables[metasrv.TableID(rep.TableId)] = true
		}
	}
	return tables
}

// partitionRule returns the rule of a table. Simulated tables have none.
func (m *roundState) partitionRule(id metasrv.TableID) *metasrvpb.PartitionRule {
	if m.view == nil {
		return nil
	}
	table, _ := catalog.GetTable(m.view, id) // an error resurfaces when the procedure starts
	return table.GetPartitionRule()
}

// recordRepartition starts the cooldowns of a table whose regions were replaced at endedMs.
func (b *balancer) recordRepartition(now time.Time, table metasrv.TableID, endedMs int64) {
	if at := time.UnixMilli(endedMs); at.After(b.repartitionedAt[table]) && !isFutureTimestamp(endedMs, now) {
		b.repartitionedAt[table] = at
	}
}
