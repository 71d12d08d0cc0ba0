package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/semaphore"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/hot"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/server/internal/admit"
)

const (
	defaultTopCount, maxTopCount = 10, 100
	// A ranking of the whole cluster is cached for rankingTTLFactor times its computing time, up to
	// maxRankingTTL. So all viewers together use about 5 % of a processor.
	rankingTTLFactor, maxRankingTTL = 20, 15 * time.Second
)

func (s *Service) GetTopLoad(ctx context.Context, req *metasrvpb.GetTopLoadRequest) (*metasrvpb.GetTopLoadResponse, error) {
	value, err := loadMetric(req.GetMetric())
	if err != nil {
		return nil, err
	}
	count, limit := cmp.Or(int(req.GetCount()), defaultTopCount), maxTopCount
	if req.GetTableName() != nil {
		limit = router.MaxRegions
	}
	if count > limit {
		return nil, metasrv.InvalidArgument("count", "is %d, at most %d are allowed", count, limit)
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	source := hot.Source{View: view, Tracker: s.member.HeartbeatTracker(), Now: time.Now(), Value: value, History: s.loads}
	if source.Tracker == nil {
		return nil, s.member.NotLeaderError()
	}
	var ranking hot.Ranking
	switch filter := req.GetFilter().(type) {
	case *metasrvpb.GetTopLoadRequest_NodeId:
		ranking, err = source.OfNode(metasrv.NodeID(filter.NodeId))
	case *metasrvpb.GetTopLoadRequest_TableName:
		ranking, err = source.OfTable(catalog.NameOf(filter.TableName))
	default:
		ranking, err = s.rankings.get(ctx, req.GetMetric(), source)
	}
	if err != nil {
		return nil, err
	}
	resp := &metasrvpb.GetTopLoadResponse{
		Header: view.Header(), Tables: toRankedLoads(view, ranking.Tables, count), Regions: toRankedLoads(view, ranking.Regions, count), ReplicaBytes: ranking.Bytes,
	}
	if req.GetFilter() == nil {
		resp.Total = &metasrvpb.RankedLoad{RcusPerSecond: float64(ranking.Total.Read), WcusPerSecond: float64(ranking.Total.Write)}
	}
	return resp, nil
}

func toRankedLoads(view state.View, entries []hot.Entry, count int) (list []*metasrvpb.RankedLoad) {
	for _, e := range entries {
		if len(list) == count {
			break
		}
		if name := publicTableName(view, e.Table); name != nil {
			list = append(list, &metasrvpb.RankedLoad{TableName: name, RegionId: uint64(e.Region), RcusPerSecond: float64(e.Read), WcusPerSecond: float64(e.Write)})
		}
	}
	return list
}

// publicTableName returns nil unless the table is public.
func publicTableName(view state.View, id metasrv.TableID) *metasrvpb.TableName {
	table, err := catalog.GetStoredTable(view, id)
	if err != nil || table.State != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return nil
	}
	return table.Outline().GetName()
}

// loadMetric returns the function that reduces a load to the given metric.
func loadMetric(m metasrvpb.LoadMetric) (func(load.Load) float32, error) {
	switch m {
	case metasrvpb.LoadMetric_LOAD_METRIC_UNSPECIFIED:
		return func(l load.Load) float32 { return l.Read + l.Write }, nil
	case metasrvpb.LoadMetric_LOAD_METRIC_READS:
		return func(l load.Load) float32 { return l.Read }, nil
	case metasrvpb.LoadMetric_LOAD_METRIC_WRITES:
		return func(l load.Load) float32 { return l.Write }, nil
	}
	return nil, metasrv.InvalidArgument("metric", "%d is unknown", m)
}

// rankingCache holds the latest ranking of the whole cluster by each metric.
type rankingCache struct {
	// lock guards byMetric, and lets one call compute at a time.
	lock     *semaphore.Semaphore
	byMetric map[metasrvpb.LoadMetric]cachedRanking
}

type cachedRanking struct {
	hot.Ranking
	expiresAt time.Time
}

func newRankingCache() rankingCache {
	return rankingCache{semaphore.New(semaphore.Limits{Capacity: 1}), map[metasrvpb.LoadMetric]cachedRanking{}}
}

func (c rankingCache) get(ctx context.Context, metric metasrvpb.LoadMetric, source hot.Source) (hot.Ranking, error) {
	admit.ReleaseCPU(ctx)
	if err := c.lock.Acquire(ctx, 1); err != nil {
		return hot.Ranking{}, err
	}
	defer c.lock.Release(1)
	began := time.Now()
	if cached := c.byMetric[metric]; began.Before(cached.expiresAt) {
		return cached.Ranking, nil
	}
	// Finish even if the caller gives up, so that its retry finds the result.
	ctx = context.WithoutCancel(ctx)
	ranking, err := source.OfCluster(maxTopCount, func() { _ = admit.Yield(ctx) })
	if err == nil {
		c.byMetric[metric] = cachedRanking{ranking, time.Now().Add(min(maxRankingTTL, rankingTTLFactor*time.Since(began)))}
	}
	return ranking, err
}
