package restore

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

// tableLayout finds the current regions of a table that may have been split, merged or truncated
// after the backup.
type tableLayout struct {
	scan    *inventoryScan
	reports *tableReports
	// route is empty for a table that the state lacks.
	route *storagepb.RouteRecord
	// routed has the regions of route by id. waiting has the backup's records of those that wait.
	routed, waiting map[uint64]*storagepb.RegionRecord
	// replicas has the final and the provisional reports.
	replicas []reportedReplica
	// undecided caches undecidedGeneration, and undone caches switchMayBeUndone.
	undecided map[uint64]*switchDoubt
	undone    *bool
}

func (s *inventoryScan) newTableLayout(route, backup *storagepb.RouteRecord, r *tableReports) *tableLayout {
	return &tableLayout{
		scan: s, reports: r, route: route, replicas: r.allReplicas(), undecided: map[uint64]*switchDoubt{},
		routed: router.RegionMap(route.Regions), waiting: router.RegionMap(backup.GetRegions()),
	}
}

// hasLineage reports whether a repartition of the table is known to have begun.
func (l *tableLayout) hasLineage() bool {
	return len(l.route.Regions) > 0 && l.route.Regions[0].Lineage != nil ||
		slices.ContainsFunc(l.replicas, func(r reportedReplica) bool { return r.description.GetConfig().GetLineage() != nil })
}

func (l *tableLayout) isUnrouted(r reportedReplica) bool { return l.routed[uint64(r.Region)] == nil }

// compare compares the replicas of a region, which needn't be in the route.
func (l *tableLayout) compare(id uint64) replicaComparison {
	s := l.scan
	e := regionEvidence{backup: l.waiting[id], reported: l.reports.regions[metasrv.RegionID(id)], uncleanFailover: l.route.UncleanFailover, anySilent: len(s.silentNodes) > 0}
	if e.backup == nil {
		e.backup = &storagepb.RegionRecord{RegionId: id}
	}
	if len(e.reported) > 0 && s.nodes[e.reported[0].node].group != "" {
		e.group = s.nodes[e.reported[0].node].group
		e.anySilent = s.waitingGroups[e.group]
	}
	return compareReplicas(e)
}

// inspect fills in f for a table of the state. Its regions are elected once the route has the
// newest reported regions.
func (l *tableLayout) inspect(f *tableInspection, table *storagepb.TableRecord) {
	if len(l.reports.nodesToAsk) > 0 && slices.ContainsFunc(l.replicas, l.isUnrouted) {
		f.waitsFor, f.nodesToAsk = "the keys of regions that the backup lacks", l.reports.nodesToAsk
		return
	}
	if !l.hasLineage() {
		l.inspectRegions(f)
		return
	}
	switch change, err := l.plan(table, len(l.route.Regions), false); {
	case err != nil:
		f.waitsFor = fmt.Sprintf("regions that fit its columns. The reported regions don't: %v", err)
	case l.changesRoute(change):
		f.waitsFor, f.change = "the adoption of its new regions", change
	default:
		l.inspectRegions(f)
		if forced, err := l.plan(table, len(l.route.Regions), true); err == nil && forced.ForcedRegions > 0 {
			f.wouldLose, f.forcedChange = describeForcedRegions(forced.ForcedRegions+f.forcedChange.GetForcedRegions()), forced
		}
	}
}

func (l *tableLayout) changesRoute(change *storagepb.RestoreTable) bool {
	return change.NextRegionNumber > l.route.NextRegionNumber || !slices.EqualFunc(change.Regions, l.route.Regions, func(a, b *storagepb.RegionRecord) bool {
		return a.RegionId == b.RegionId && proto.Equal(a.Lineage.Keys, b.Lineage.GetKeys())
	})
}

// plan returns the REPLACE_REGIONS change that gives each key to its newest known region. count is
// the number of regions under the table's rule. With acceptLoss, it waits for no silent replica.
func (l *tableLayout) plan(table *storagepb.TableRecord, count int, acceptLoss bool) (*storagepb.RestoreTable, error) {
	change := &storagepb.RestoreTable{TableId: table.Id, Action: storagepb.RestoreAction_RESTORE_ACTION_REPLACE_REGIONS}
	var current regionSet
	for _, region := range l.candidates(table.PartitionRule) {
		if current.add(region) || len(l.route.Regions) == 0 {
			continue
		}
		// The region was replaced. Some of its targets may not have heard of the switch.
		for _, target := range l.compare(region.RegionId).sealedTargets() {
			if elected := l.electFilledTarget(target, acceptLoss); elected != nil && current.add(elected) && acceptLoss {
				change.ForcedRegions++
			}
		}
	}
	if len(current) == 0 {
		return nil, metasrv.InvalidArgument("regions", "have no keys")
	}
	change.PartitionRule, count = current.rule(table.PartitionRule, count)
	change.Regions = current.withPlaceholders(change.PartitionRule, count)
	l.addRequirements(change)
	return change, cmp.Or(state.CheckNoUnknownFields(change), router.CheckRestoredRule(change.PartitionRule, table.Schema, change.Regions))
}

// candidates returns the regions that are known to have been in a route, the newest first. A target
// begins with a higher epoch than its sources, so epochs order the regions that have had a key.
func (l *tableLayout) candidates(rule *metasrvpb.PartitionRule) []*storagepb.RegionRecord {
	found := map[uint64]*storagepb.RegionRecord{}
	for _, region := range l.route.Regions {
		c := &storagepb.RegionRecord{RegionId: region.RegionId, LeaderEpoch: math.MaxUint64, Lineage: region.Lineage}
		if backup := l.waiting[region.RegionId]; backup != nil {
			c.LeaderEpoch = backup.LeaderEpoch
		}
		if c.Lineage == nil {
			c.Lineage = &metasrvpb.Lineage{Keys: partition.KeysOf(rule, region.PartitionNumber)}
		}
		found[c.RegionId] = c
	}
	for _, r := range l.replicas {
		id := uint64(r.Region)
		if found[id] == nil {
			found[id] = &storagepb.RegionRecord{RegionId: id}
		}
		c := found[id]
		if c.LeaderEpoch = max(c.LeaderEpoch, r.LeaderEpoch); c.Lineage == nil {
			c.Lineage = r.lineage()
		}
		if l.isUnrouted(r) {
			addReplica(c, r.record())
		}
	}
	maps.DeleteFunc(found, func(id uint64, c *storagepb.RegionRecord) bool {
		return c.Lineage.GetKeys() == nil || router.IsPlaceholder(metasrv.RegionID(id))
	})
	return slices.SortedFunc(maps.Values(found), func(a, b *storagepb.RegionRecord) int {
		return cmp.Or(cmp.Compare(b.LeaderEpoch, a.LeaderEpoch), cmp.Compare(b.RegionId, a.RegionId))
	})
}

// lineage returns the lasting part of the lineage of r's region. It returns nil unless r proves
// that the region has been in a route.
func (r reportedReplica) lineage() *metasrvpb.Lineage {
	if keys := r.description.GetKeys(); keys != nil {
		return &metasrvpb.Lineage{Keys: keys}
	}
	return router.SettledLineage(r.description.GetConfig().GetLineage())
}

// addRequirements adds to change the region numbers and the abilities that the table has used.
func (l *tableLayout) addRequirements(change *storagepb.RestoreTable) {
	var abilities metasrvpb.AbilitySet
	note := func(region uint64, lineage *metasrvpb.Lineage) {
		if id := metasrv.RegionID(region); !router.IsPlaceholder(id) {
			change.NextRegionNumber = max(change.NextRegionNumber, id.Number()+1)
		}
		if lineage.GetTruncated() {
			abilities |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_TRUNCATE)
		} else if len(lineage.GetSources()) > 0 {
			abilities |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
		}
	}
	for _, region := range l.route.Regions {
		note(region.RegionId, nil)
	}
	for _, r := range l.replicas {
		lineage := r.description.GetConfig().GetLineage()
		note(uint64(r.Region), lineage)
		for _, target := range lineage.GetTargets() {
			note(target.GetRegionId(), target.GetLineage())
		}
	}
	change.RequiredAbilities = abilities.List()
}

// fillAdoptCommand is like the function of that name, but also adopts a table with a lineage.
func (l *tableLayout) fillAdoptCommand(adopt *storagepb.RestoreTable) string {
	definition := l.reports.definition
	if !l.hasLineage() {
		return fillAdoptCommand(adopt, definition, l.replicas)
	}
	count, why := checkDefinition(adopt.TableId, definition)
	if why != "" {
		return why
	}
	change, err := l.plan(&storagepb.TableRecord{Id: definition.Id, Schema: definition.Schema, PartitionRule: definition.PartitionRule}, count, false)
	if err == nil {
		definition = proto.CloneOf(definition)
		definition.PartitionRule = change.PartitionRule
		count, err = router.CountRegions(definition)
	}
	if err != nil || count != len(change.Regions) {
		return reasonDefinitionMismatch
	}
	var byRegion [][]reportedReplica
	reported := map[uint64][]reportedReplica{}
	for _, r := range l.replicas {
		reported[uint64(r.Region)] = append(reported[uint64(r.Region)], r)
	}
	for _, region := range change.Regions {
		byRegion = append(byRegion, reported[region.RegionId])
	}
	adopt.Definition, adopt.Regions, adopt.Replicas = definition, change.Regions, inferReplicationFactor(byRegion)
	adopt.NextRegionNumber, adopt.RequiredAbilities = change.NextRegionNumber, change.RequiredAbilities
	return ""
}
