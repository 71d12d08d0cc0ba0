package router

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// PlanTargets returns the lineages of the regions that replace the sources of rep, in partition
// order. It returns ErrCannotRepartition, ErrInvalidArgument or ErrRegionNotFound if rep doesn't
// fit the table.
func PlanTargets(record Record, rep *storagepb.Repartition) ([]*metasrvpb.Lineage, error) {
	if err := checkNotShared(record); err != nil {
		return nil, err
	}
	sources, err := FindRegions(record.Route, rep.SourceRegionIds)
	if err != nil {
		return nil, err
	}
	p := targetPlan{rule: record.Table.PartitionRule, sources: sources}
	truncate, split := rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE, rep.Kind == storagepb.RepartitionKind_REPARTITION_KIND_SPLIT
	if !truncate {
		if err := CheckSplittable(record); err != nil {
			return nil, err
		}
	}
	switch hash := p.rule.GetHash() != nil; {
	case (hash || truncate) && len(sources) != len(record.Route.Regions):
		err = metasrv.ErrCannotRepartition.With("the regions of table %q have changed meanwhile. Try again", catalog.Name(record.Table))
	case truncate:
		for i := range sources {
			p.add(p.keys(i), i).Truncated = true
		}
	case split && len(record.Route.Regions)+len(sources) > MaxRegions:
		err = metasrv.ErrCannotRepartition.With("table %q has %d regions, and can have at most %d", catalog.Name(record.Table), len(record.Route.Regions), MaxRegions)
	case hash && split:
		p.rehash(2 * len(sources))
	case hash && len(sources)%2 != 0:
		err = metasrv.ErrCannotRepartition.With("table %q has a hash rule with an odd number of regions (%d), which can't be halved", catalog.Name(record.Table), len(sources))
	case hash:
		p.rehash(len(sources) / 2)
	case split:
		err = p.splitRange(rep, record.Table.Schema)
	default:
		err = p.mergeRanges()
	}
	return p.targets, err
}

func checkNotShared(record Record) error {
	if IsShared(record.Route) {
		return metasrv.ErrCannotRepartition.With("table %q is on shared storage, which doesn't support split, merge and truncate", catalog.Name(record.Table))
	}
	return nil
}

// CheckSplittable returns ErrCannotRepartition unless the table has a range rule, a hash rule or no
// rule.
func CheckSplittable(record Record) error {
	if err := checkNotShared(record); err != nil {
		return err
	}
	rule := record.Table.PartitionRule
	if rule.GetRange() != nil || rule.GetHash() != nil || rule.GetRule() == nil && record.Route.Regions[0].Partition == nil {
		return nil
	}
	return metasrv.ErrCannotRepartition.With("the regions of table %q are neither ranges nor hash partitions, so they can't be split or merged", catalog.Name(record.Table))
}

// FindRegions returns the regions of route with the given ids, or ErrRegionNotFound.
func FindRegions(route *storagepb.RouteRecord, ids []uint64) ([]*storagepb.RegionRecord, error) {
	byID := make(map[uint64]*storagepb.RegionRecord, len(route.Regions))
	for _, region := range route.Regions {
		byID[region.RegionId] = region
	}
	found := make([]*storagepb.RegionRecord, len(ids))
	for i, id := range ids {
		if found[i] = byID[id]; found[i] == nil {
			return nil, metasrv.ErrRegionNotFound.With("region %s does not exist any more", metasrv.RegionID(id))
		}
	}
	return found, nil
}

// targetPlan collects the targets of one repartition.
type targetPlan struct {
	rule    *metasrvpb.PartitionRule
	sources []*storagepb.RegionRecord
	targets []*metasrvpb.Lineage
}

func (p *targetPlan) keys(source int) *metasrvpb.RegionKeys {
	return partition.KeysOf(p.rule, p.sources[source].PartitionNumber)
}

// add adds a target that is made from the sources with the given indexes.
func (p *targetPlan) add(keys *metasrvpb.RegionKeys, sources ...int) *metasrvpb.Lineage {
	target := &metasrvpb.Lineage{Keys: keys}
	for _, i := range sources {
		target.Sources = append(target.Sources, &metasrvpb.SourceRegion{RegionId: p.sources[i].RegionId})
	}
	p.targets = append(p.targets, target)
	return target
}

// rehash plans twice or half as many hash partitions.
func (p *targetPlan) rehash(modulus int) {
	for i := range modulus {
		keys := &metasrvpb.RegionKeys{Columns: p.rule.GetHash().Columns, Modulus: uint32(modulus), Partition: uint32(i)}
		if modulus > len(p.sources) {
			p.add(keys, i%len(p.sources))
		} else {
			p.add(keys, i, i+modulus)
		}
	}
}

func (p *targetPlan) splitRange(rep *storagepb.Repartition, schema *metasrvpb.TableSchema) error {
	if len(p.sources) != 1 || rep.At == nil {
		return metasrv.InvalidArgument("at", "must divide one region")
	}
	whole := p.keys(0)
	if whole.Upper == nil {
		whole.Columns, whole.Upper = rep.Columns, &metasrvpb.RangeBound{Values: slices.Repeat([]*metasrvpb.Value{partition.MaxValue().Proto()}, len(rep.Columns))}
	}
	p.add(&metasrvpb.RegionKeys{Columns: whole.Columns, Lower: whole.Lower, Upper: rep.At}, 0)
	p.add(&metasrvpb.RegionKeys{Columns: whole.Columns, Lower: rep.At, Upper: whole.Upper}, 0)
	for _, half := range p.targets {
		if _, err := partition.NewKeys(half.Keys, schema); err != nil {
			return metasrv.InvalidArgument("at", "%s doesn't divide region %s. It must be above %s, and below %s", partition.FormatBound(rep.At),
				metasrv.RegionID(p.sources[0].RegionId), partition.FormatBound(whole.Lower), partition.FormatBound(whole.Upper))
		}
	}
	return nil
}

func (p *targetPlan) mergeRanges() error {
	if len(p.sources) != 2 || p.sources[0].PartitionNumber+1 != p.sources[1].PartitionNumber {
		return metasrv.ErrCannotRepartition.With("only two regions with adjacent ranges can be merged")
	}
	keys := p.keys(0)
	keys.Upper = p.keys(1).Upper
	p.add(keys, 0, 1)
	return nil
}
