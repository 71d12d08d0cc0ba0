package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const maxStatsTables = 100

func (s *Service) GetTableStats(ctx context.Context, req *metasrvpb.GetTableStatsRequest) (*metasrvpb.GetTableStatsResponse, error) {
	if n := len(req.GetTableIds()); n > maxStatsTables {
		return nil, metasrv.InvalidArgument("table_ids", "has %d ids, at most %d are allowed", n, maxStatsTables)
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	cluster, err := s.monitor.SnapshotCluster(view, false)
	if err != nil {
		return nil, err
	}
	term := s.member.Term()
	if cluster.Tracker == nil || term == nil {
		return nil, s.member.NotLeaderError()
	}
	paused := s.member.PauseReason(cluster.View)
	resp := &metasrvpb.GetTableStatsResponse{Header: view.Header()}
	for _, id := range req.GetTableIds() {
		if err := admit.Yield(ctx); err != nil {
			return nil, err
		}
		record, err := router.GetWithoutColumns(view, metasrv.TableID(id))
		if errors.Is(err, metasrv.ErrTableNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		stats, limits := tableStats(cluster, record, paused), term.Limits.Table(metasrv.TableID(id), time.Now())
		stats.ReadLimit, stats.WriteLimit, stats.UnlimitedNodeIds = limits.Reads.Stats, limits.Writes.Stats, limits.UnlimitedNodes
		resp.Tables = append(resp.Tables, stats)
	}
	return resp, nil
}

// tableStats sums up the regions of a table. paused is the reason why failover is paused, or "".
func tableStats(cluster *observed.Cluster, record router.Record, paused string) *metasrvpb.TableStats {
	health, problems := cluster.NewRegionHealthCounter(paused != ""), cluster.Problems(paused)
	health.Add(record.Route)
	stats := &metasrvpb.TableStats{TableId: record.Table.GetId(), UnservedRegions: uint32(health.Regions), ReadOnlyRegions: uint32(health.ReadOnly)}
	for _, region := range record.Route.GetRegions() {
		stats.Regions++
		if problems.Of(record, region) != "" {
			stats.ProblemRegions++
		}
		report, reported := sizeReport(cluster.Tracker, region)
		if !reported {
			stats.UnreportedRegions++
		}
		stats.SizeBytes += report.Size
		stats.Rows += report.Rows
	}
	return stats
}

// sizeReport returns the report of the region leader, or else the report of the largest replica.
func sizeReport(tracker *heartbeat.Tracker, region *storagepb.RegionRecord) (largest heartbeat.RegionReport, reported bool) {
	for _, r := range region.GetReplicas() {
		report, ok := tracker.Region(metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId()))
		switch {
		case ok && r.GetReplicaId() == region.GetLeaderReplicaId():
			return report, true
		case ok && report.Size >= largest.Size:
			largest, reported = report, true
		}
	}
	return largest, reported
}
