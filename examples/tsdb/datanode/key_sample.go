package datanode

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// SampleRows implements kit.RowSampler.
func (s kitStore) SampleRows(ctx context.Context, region metasrv.RegionID, columns []string, limit int) ([][]partition.Value, error) {
	r, err := s.store.Replica(region)
	if err != nil {
		return nil, err
	}
	return r.SampleRows(ctx, columns, limit)
}

// recordWrittenKeys offers the rows of a valid write to the kit's sampler.
func (s *Service) recordWrittenKeys(region metasrv.RegionID, rows *tsdbpb.RowBatch) {
	s.manager.RecordKeys(region, int(rows.GetRowCount()), func(row int, column string) (partition.Value, bool) {
		for _, c := range rows.GetColumns() {
			if c.GetName() == column {
				return batch.TypedValue(c, row), true
			}
		}
		return partition.Null(), true
	})
}

// recordQueriedKeys offers a valid query to the kit's sampler, weighted by the rows of its result.
// It is a scan unless its filters name the key.
func (s *Service) recordQueriedKeys(region metasrv.RegionID, q *tsdbpb.QueryRequest, rows int) {
	s.manager.RecordKeys(region, max(1, rows), func(_ int, column string) (partition.Value, bool) {
		for _, f := range q.GetFilters() {
			names := f.GetComparison() == tsdbpb.Comparison_COMPARISON_EQ || f.GetComparison() == tsdbpb.Comparison_COMPARISON_IN
			if names && f.GetColumn() == column && len(f.GetValues()) == 1 {
				v, err := partition.FromProto(f.GetValues()[0])
				return v, err == nil
			}
		}
		return partition.Null(), false
	})
}
