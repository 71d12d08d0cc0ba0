package router

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
)

// FirstPlaceholderNumber is the lowest region number of a placeholder. After a restore, a
// placeholder has the keys of regions that no datanode has reported yet. It has no replicas.
const FirstPlaceholderNumber = math.MaxUint32 - partition.MaxPartitions

// IsPlaceholder reports whether a region is a placeholder. See FirstPlaceholderNumber.
func IsPlaceholder(id metasrv.RegionID) bool { return id.Number() >= FirstPlaceholderNumber }

// SettledLineage returns a copy of lineage without the state of a running repartition. It returns
// nil for nil.
func SettledLineage(lineage *metasrvpb.Lineage) *metasrvpb.Lineage {
	if lineage == nil {
		return nil
	}
	settled := &metasrvpb.Lineage{Keys: lineage.Keys, Truncated: lineage.Truncated, Generation: lineage.Generation}
	for _, s := range lineage.Sources {
		settled.Sources = append(settled.Sources, &metasrvpb.SourceRegion{RegionId: s.GetRegionId(), LogEpoch: s.GetLogEpoch(), LogSequence: s.GetLogSequence()})
	}
	return settled
}

// CheckRestoredRule returns ErrInvalidArgument unless rule fits schema, and regions have the keys
// of its partitions, in order.
func CheckRestoredRule(rule *metasrvpb.PartitionRule, schema *metasrvpb.TableSchema, regions []*storagepb.RegionRecord) error {
	p, err := partition.New(rule, schema)
	if err != nil {
		return err
	}
	// A table of the GreptimeDB protocol may have several regions without a rule.
	if len(regions) == 0 || rule.GetRule() != nil && p.Len() != len(regions) {
		return metasrv.InvalidArgument("regions", "has %d regions for %d partitions", len(regions), p.Len())
	}
	listed := make(map[uint64]bool, len(regions))
	for i, region := range regions {
		if listed[region.RegionId] || !proto.Equal(region.Lineage.GetKeys(), partition.KeysOf(rule, uint32(i))) {
			return metasrv.InvalidArgument("regions", "region %s is listed twice, or lacks the keys of partition %d", metasrv.RegionID(region.RegionId), i)
		}
		listed[region.RegionId] = true
	}
	return nil
}

// replaceRegions gives the table the rule and the regions of the command. It skips a command that
// would replace a region with a leader.
func (r *tableRestore) replaceRegions() (changed bool, err error) {
	if err := CheckRestoredRule(r.cmd.PartitionRule, r.Table.Schema, r.cmd.Regions); err != nil {
		return false, err
	}
	old := r.Route.Regions
	current, backups, wanted := RegionMap(old), RegionMap(r.waiting.Regions), RegionMap(r.cmd.Regions)
	if slices.ContainsFunc(old, func(region *storagepb.RegionRecord) bool {
		return wanted[region.RegionId] == nil && backups[region.RegionId] == nil
	}) {
		return false, nil
	}
	sameRule := proto.Equal(r.Table.PartitionRule, r.cmd.PartitionRule) && len(old) == len(r.cmd.Regions)
	floor := state.VersionRate.MinAfterRestore(r.tx)
	r.Route.Regions, r.waiting.Regions = nil, nil
	for i, next := range r.cmd.Regions {
		region, backup := current[next.RegionId], backups[next.RegionId]
		if region == nil || IsPlaceholder(metasrv.RegionID(next.RegionId)) {
			region = &storagepb.RegionRecord{RegionId: next.RegionId, LeaderEpoch: floor, ConfVersion: floor, Replicas: proto.CloneOf(next).Replicas}
			backup = &storagepb.RegionRecord{RegionId: next.RegionId, LeaderEpoch: next.LeaderEpoch}
			clearLeader(region)
		}
		var greptime *metasrvpb.Partition
		if sameRule {
			greptime = old[i].Partition
		}
		place := func(list []*storagepb.RegionRecord, record *storagepb.RegionRecord) []*storagepb.RegionRecord {
			if record.PartitionNumber, record.Partition = uint32(i), greptime; record.Lineage == nil {
				record.Lineage = SettledLineage(next.Lineage)
			}
			return append(list, record)
		}
		if r.Route.Regions = place(r.Route.Regions, region); backup != nil {
			r.waiting.Regions = place(r.waiting.Regions, backup)
		}
	}
	if !sameRule {
		catalog.SetPartitionRule(r.tx, r.Table, r.cmd.PartitionRule)
	}
	r.adoptRequirements(r.Route)
	if !r.assignLeaders() {
		r.Route.RouteVersion++
		putRoute(r.tx, r.Route)
		putUnreconciledRoute(r.tx, r.waiting)
	}
	return true, nil
}

// RegionMap returns regions by their ids.
func RegionMap(regions []*storagepb.RegionRecord) map[uint64]*storagepb.RegionRecord {
	byID := make(map[uint64]*storagepb.RegionRecord, len(regions))
	for _, region := range regions {
		byID[region.RegionId] = region
	}
	return byID
}

// adoptRequirements adds the region numbers and the abilities of the command to route.
func (r *tableRestore) adoptRequirements(route *storagepb.RouteRecord) {
	route.NextRegionNumber = max(route.NextRegionNumber, r.cmd.NextRegionNumber)
	route.RequiredAbilities = (RequiredAbilities(route) | metasrvpb.AbilitiesOf(r.cmd.RequiredAbilities...)).List()
}

// skipLostRegionNumbers advances the region numbers of a table from before the latest restore by
// the clock. A silent datanode or another backup may have regions that nobody has reported.
func skipLostRegionNumbers(v state.View, route *storagepb.RouteRecord) error {
	gaps, err := readRestoreGaps(v)
	if slices.ContainsFunc(gaps.Gaps, func(g *storagepb.RestoreGap) bool { return route.TableId < g.EndTableId }) {
		floor := min(state.TableIDRate.MinAfterRestore(v), FirstPlaceholderNumber)
		route.NextRegionNumber = max(route.NextRegionNumber, uint32(floor))
	}
	return err
}

// lacksLineage reports whether the node has yet to store the configuration of a region with a
// lineage. Until then it keeps the sources and targets that have left the route. A restore needs
// them to tell whether the switch has happened.
func (c *tableComparison) lacksLineage() bool {
	for region, replica := range allReplicas(c.own) {
		if region.Lineage == nil || replica.NodeId != uint64(c.reporter.Node) {
			continue
		}
		if at := c.findReport(region, replica); at >= 0 && c.report[at].ConfVersion < region.ConfVersion {
			return true
		}
	}
	return false
}

// hasLeftRoute reports whether the route of a region's table lacks the region.
func (c *dropChecker) hasLeftRoute(id metasrv.RegionID) bool {
	index, cached := c.indexes[id.Table()]
	if !cached {
		index = Stored(c.view, id.Table()).Index()
		c.indexes[id.Table()] = index
	}
	_, found := index.Position(id.Number())
	return !found
}
