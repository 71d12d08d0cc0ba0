package router

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MissingRegion returns an ErrRegionNotFound for id, with a message that suggests valid region ids.
func MissingRegion(v state.View, id metasrv.RegionID) error {
	if id.Table() == 0 { // probably a table id, such as 1024 for 1024/0
		record, err := Get(v, metasrv.TableID(id))
		if err != nil {
			return metasrv.ErrRegionNotFound.With("no region has the id %d. The id of a region has its table and a number, such as %s",
				id, metasrv.NewRegionID(metasrv.FirstTableID, 0))
		}
		return metasrv.ErrRegionNotFound.With("%d is the id of table %q, not of a region. Its regions are %s", id, catalog.Name(record.Table), formatRegions(record))
	}
	record, err := Get(v, id.Table())
	if err != nil {
		return metasrv.ErrRegionNotFound.With("region %s does not exist: %v", id, err)
	}
	replaced := slices.ContainsFunc(record.Route.Regions, func(r *storagepb.RegionRecord) bool {
		return slices.ContainsFunc(r.Lineage.GetSources(), func(s *metasrvpb.SourceRegion) bool { return s.RegionId == uint64(id) })
	})
	if replaced {
		return metasrv.ErrRegionNotFound.With("region %s was replaced by a split, a merge or a truncation. The regions of table %q are %s",
			id, catalog.Name(record.Table), formatRegions(record))
	}
	return metasrv.ErrRegionNotFound.With("region %s does not exist: the regions of table %q are %s", id, catalog.Name(record.Table), formatRegions(record))
}

// maxListedRanges limits the ranges of region ids in an error message.
const maxListedRanges = 5

// formatRegions lists the ids of a table's regions, such as "1024/0, 1024/2 to 1024/4".
func formatRegions(r Record) string {
	var ranges []string
	for rest := RegionsByID(r.Route); len(rest) > 0; {
		if len(ranges) == maxListedRanges {
			return fmt.Sprintf("%s and %d more", strings.Join(ranges, ", "), len(rest))
		}
		n := 1
		for n < len(rest) && rest[n].RegionId == rest[n-1].RegionId+1 {
			n++
		}
		text := metasrv.RegionID(rest[0].RegionId).String()
		if n > 1 {
			text += " to " + metasrv.RegionID(rest[n-1].RegionId).String()
		}
		ranges, rest = append(ranges, text), rest[n:]
	}
	return strings.Join(ranges, ", ")
}
