package monitor

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

// ClusterStats counts the tables, regions and nodes of the cluster, and the regions with problems.
func (m *Monitor) ClusterStats(ctx context.Context, req *metasrvpb.StatsRequest) (*metasrvpb.StatsResponse, error) {
	view, leave, err := m.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer leave()
	index, err := m.member.ReplicaCounter().Index(ctx)
	if err != nil {
		return nil, err
	}
	view.View = index.View
	cluster, err := m.SnapshotCluster(view, false)
	if err != nil {
		return nil, err
	}
	statuses, err := cluster.Nodes()
	if err != nil {
		return nil, err
	}
	counts := catalog.Count(view)
	resp := &metasrvpb.StatsResponse{Header: view.Header(), Catalogs: counts.Catalogs, Schemas: counts.Schemas, Tables: counts.PublicTables}
	t := m.member.Term()
	leads := t != nil && t.Tracker == cluster.Tracker
	if leads {
		processes := m.zoneProcesses(t.Term, cluster, statuses)
		resp.SilentZones = silentZones(processes, t.Tracker.Config().Interval+silenceSpread, cluster.Now)
	}
	inSilentZone := datanodesOf(resp.SilentZones)
	if err := m.countRegions(ctx, index, cluster, inSilentZone, resp); err != nil {
		return nil, err
	}
	if leads {
		replicas, err := m.member.ReplicaCounter().At(ctx, view)
		if err != nil {
			return nil, err
		}
		causes := slices.Concat(datanodeCauses(t.Term, cluster, statuses, replicas, inSilentZone),
			storeVersionCauses(cluster, statuses, replicas), frontendCauses(statuses))
		resp.Causes = health.ToProtos(causes)
		addRepairs(t, statuses, resp)
	}
	if m.member.RequireLeader() == nil {
		m.starts.regions.UpdateRegions(resp, time.Now())
	}
	for _, status := range statuses {
		switch status.State {
		case metasrvpb.NodeState_NODE_STATE_LIVE:
			resp.LiveNodes++
		case metasrvpb.NodeState_NODE_STATE_SUSPECT:
			resp.SuspectNodes++
		case metasrvpb.NodeState_NODE_STATE_DOWN:
			resp.DownNodes++
			continue // its latest report says nothing about the current load
		case metasrvpb.NodeState_NODE_STATE_UNKNOWN:
			resp.UnknownNodes++
		}
		resp.RcusPerSecond += status.Rates.RCUs
		resp.WcusPerSecond += status.Rates.WCUs
	}
	return resp, nil
}

// livenessSnapshotTTL is how long the later pages of a listing reuse a cached node liveness
// snapshot.
const livenessSnapshotTTL = 250 * time.Millisecond

// SnapshotCluster combines view with a snapshot of node liveness. If nextPage is true, it reuses a
// recent snapshot, because in large clusters a new snapshot costs more than a page of regions.
func (m *Monitor) SnapshotCluster(view member.ReadView, nextPage bool) (*observed.Cluster, error) {
	t, now := m.member.Term(), time.Now()
	if t == nil {
		c := observed.New(view.View, nil, nil, now)
		if _, err := c.Nodes(); err != nil {
			return nil, err
		}
		c.CacheNodes()
		return c, nil
	}
	c := t.CachedObservation.Load()
	if !nextPage || c == nil || now.Sub(c.Now) >= livenessSnapshotTTL {
		c = observed.New(view.View, t.Tracker, nil, now)
		if _, err := c.Nodes(); err != nil {
			return nil, err
		}
		c.IgnoreFailoverTimeouts()
		c.CacheNodes()
		t.CachedObservation.Store(c.With(nil)) // omit the view, which would pin old state in memory
	}
	return c.With(view.View), nil
}
