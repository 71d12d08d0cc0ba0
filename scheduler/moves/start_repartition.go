package moves

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// regionWithTable returns a region of a PUBLIC table whose rule can change, and a fresh copy of the
// table's records.
func (s *clusterSnapshot) regionWithTable(id uint64) (router.Record, *storagepb.RegionRecord, error) {
	region, err := s.movableRegion(id)
	if err != nil {
		return router.Record{}, nil, err
	}
	record, err := router.Get(s.View, metasrv.RegionID(id).Table())
	if err != nil {
		return router.Record{}, nil, err
	}
	return record, region, router.CheckSplittable(record)
}

func (s *clusterSnapshot) splitSpec(r *metasrvpb.SplitRegion) (*storagepb.ProcedureSpec, error) {
	record, region, err := s.regionWithTable(r.GetRegionId())
	if err != nil {
		return nil, err
	}
	rep, sources := &storagepb.Repartition{Kind: storagepb.RepartitionKind_REPARTITION_KIND_SPLIT}, []*storagepb.RegionRecord{region}
	if err := router.RequireRepartition(s.View, record, rep); err != nil { // before a datanode is asked for keys
		return nil, err
	}
	switch hash, columns := record.Table.PartitionRule.GetHash() != nil, splitColumns(record.Table, len(r.GetAt())); {
	case hash && len(r.GetAt()) > 0:
		err = metasrv.InvalidArgument("at", "must be empty: table %q has a hash rule, so a split doubles its regions", catalog.Name(record.Table))
	case hash:
		sources = record.Route.Regions
	case len(columns) == 0:
		err = metasrv.ErrCannotRepartition.With("table %q has no partition rule, primary key or time index by which it could be split", catalog.Name(record.Table))
	case len(r.GetAt()) == 0:
		rep.Columns = columns
		rep.At, err = s.chooseSplitKey(record.Table, region, columns)
	default:
		rep.Columns = columns
		rep.At, err = partition.ParseBound("at", r.GetAt(), columns, record.Table.Schema)
	}
	if err != nil {
		return nil, err
	}
	spec := &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION, RegionId: region.RegionId, Repartition: rep}
	return spec, s.setSources(rep, record, sources)
}

// splitColumns returns the columns of a table's range rule, or of the rule that its first split
// gives it. values is the number of values of the split key, or 0 if metasrv chooses the key.
func splitColumns(table *storagepb.TableRecord, values int) []string {
	if ranges := table.PartitionRule.GetRange(); ranges != nil {
		return ranges.Columns
	}
	key, timeIndex := table.Schema.GetPrimaryKey(), table.Schema.GetTimeIndex()
	// The time comes last, because a range of times would get all new rows.
	columns := slices.DeleteFunc(slices.Clone(key), func(name string) bool { return name == timeIndex })
	values = cmp.Or(values, len(columns), 1)
	if len(columns) < len(key) || len(key) == 0 && timeIndex != "" {
		columns = append(columns, timeIndex)
	}
	return columns[:min(values, len(columns))]
}

func (s *clusterSnapshot) mergeSpec(r *metasrvpb.MergeRegions) (*storagepb.ProcedureSpec, error) {
	record, region, err := s.regionWithTable(r.GetRegionId())
	if err != nil {
		return nil, err
	}
	sources, name := record.Route.Regions, catalog.Name(record.Table)
	switch hash := record.Table.PartitionRule.GetHash() != nil; {
	case len(sources) == 1:
		return nil, metasrv.ErrCannotRepartition.With("table %q has only one region", name)
	case hash && r.GetOtherRegionId() != 0:
		return nil, metasrv.InvalidArgument("other_region_id", "must be left out: table %q has a hash rule, so a merge halves its regions", name)
	case !hash:
		if sources, err = adjacentPair(sources, int(region.PartitionNumber), r.GetOtherRegionId()); err != nil {
			return nil, err
		}
	}
	rep := &storagepb.Repartition{Kind: storagepb.RepartitionKind_REPARTITION_KIND_MERGE}
	spec := &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MERGE_REGIONS, RegionId: region.RegionId, Repartition: rep}
	return spec, s.setSources(rep, record, sources)
}

// adjacentPair returns regions[i] and its neighbour with the id other, in order. If other is 0, it
// prefers the next region.
func adjacentPair(regions []*storagepb.RegionRecord, i int, other uint64) ([]*storagepb.RegionRecord, error) {
	var neighbours []string
	for _, k := range []int{i + 1, i - 1} {
		if k < 0 || k == len(regions) {
			continue
		}
		if other == 0 || other == regions[k].RegionId {
			return regions[min(i, k):][:2], nil
		}
		neighbours = append(neighbours, metasrv.RegionID(regions[k].RegionId).String())
	}
	return nil, metasrv.ErrCannotRepartition.With("region %s can be merged only with an adjacent region: %s",
		metasrv.RegionID(regions[i].RegionId), strings.Join(neighbours, " or "))
}

func (s *clusterSnapshot) truncateSpec(r *metasrvpb.TruncateTable) (*storagepb.ProcedureSpec, error) {
	record, err := s.tableToTruncate(r)
	if err != nil {
		return nil, err
	}
	rep := &storagepb.Repartition{Kind: storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE}
	return &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE, Repartition: rep}, s.setSources(rep, record, record.Route.Regions)
}

func (s *clusterSnapshot) tableToTruncate(r *metasrvpb.TruncateTable) (router.Record, error) {
	switch id := metasrv.TableID(r.GetTableId()); {
	case r.GetTableId() == 0:
		return router.Find(s.View, catalog.NameOf(r.GetTableName()))
	case uint64(id) != r.GetTableId() || router.PublicRoute(s.View, id) == nil:
		return router.Record{}, metasrv.ErrTableNotFound.With("table %d does not exist, or was dropped", r.GetTableId())
	default:
		return router.Get(s.View, id)
	}
}

// setSources completes rep, and checks that it can succeed. It changes record.
func (s *clusterSnapshot) setSources(rep *storagepb.Repartition, record router.Record, sources []*storagepb.RegionRecord) error {
	if control.Quarantined(s.View) { // a truncation that runs much later would be a surprise
		return metasrv.ErrCannotRepartition.With("the cluster is in quarantine after a restore; see: metactl quarantine show")
	}
	if router.IsTableUnreconciled(s.View, metasrv.TableID(record.Table.Id)) {
		return metasrv.ErrCannotRepartition.With("regions of table %q still wait after a restore; see: metactl quarantine show", catalog.Name(record.Table))
	}
	rep.TableId = record.Table.Id
	for _, region := range sources {
		if err := s.checkMovable(region); err != nil {
			return err
		}
		rep.SourceRegionIds = append(rep.SourceRegionIds, region.RegionId)
	}
	if err := router.RequireRepartition(s.View, record, rep); err != nil {
		return err
	}
	if _, err := router.PlanTargets(record, rep); err != nil || rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE {
		return err
	}
	return s.checkNodesCanFill(sources)
}

// checkNodesCanFill returns ErrCannotRepartition if a node of the sources is down, or lacks the
// disk space for a second copy of its replicas.
func (s *clusterSnapshot) checkNodesCanFill(sources []*storagepb.RegionRecord) error {
	incoming, err := s.incomingDemands()
	if err != nil {
		return err
	}
	needed := map[metasrv.NodeID]float64{}
	for _, region := range sources {
		for _, r := range region.Replicas {
			needed[metasrv.NodeID(r.NodeId)] += float64(regionBytes(s.Cluster, region))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		node, err := s.Tracker.Node(s.View, id, s.Now)
		if err != nil {
			return err
		}
		if s.Node(id).Down {
			return metasrv.ErrCannotRepartition.With("node %d has a replica, but is down. Start it, or wait until its replicas are rebuilt", id)
		}
		disk := float64(node.Record.GetInfo().GetCapacity().GetDiskBytes())
		if disk > 0 && float64(node.Stat.GetDiskUsedBytes()+incoming[uint64(id)].bytes)+needed[id] > placement.DiskFullRatio*disk {
			return metasrv.ErrCannotRepartition.With("node %d lacks the disk space for a second copy of the rows (%.0f MiB). "+
				"Free some, or move the replica: metactl region migrate", id, needed[id]/(1<<20))
		}
	}
	return nil
}
