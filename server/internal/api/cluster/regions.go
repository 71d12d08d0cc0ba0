package cluster

import (
	"context"
	"iter"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/respond"
)

func (s *Service) ListRegions(ctx context.Context, req *metasrvpb.ListRegionsRequest) (*metasrvpb.ListRegionsResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	var index *observed.Index
	if req.GetTableName() == nil && (req.GetNodeId() != 0 || req.GetOnlyProblems()) {
		if index, err = s.member.ReplicaCounter().Index(ctx); err != nil {
			return nil, err
		}
		view.View = index.View
	}
	cluster, err := s.monitor.SnapshotCluster(view, req.GetPageToken() != "")
	if err != nil {
		return nil, err
	}
	regions := s.newRegionLister(cluster)
	regions.node, regions.onlyProblems = req.GetNodeId(), req.GetOnlyProblems()
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	defer page.Close()
	resp := &metasrvpb.ListRegionsResponse{Header: view.Header()}
	if req.GetTableName() == nil {
		page.MaxScanned = catalog.MaxScanned
		resp.NextPageToken, err = respond.Paginate(page, resp, regions.candidateRoutes(index, metasrv.TableID(after)),
			func(r router.StoredRoute) error { return regions.addEncodedRoute(page, r) },
			func(r router.StoredRoute) string { return respond.IDPageToken(uint64(r.Table)) })
		return resp, err
	}
	record, err := router.Find(view, catalog.NameOf(req.GetTableName()))
	if err == nil {
		err = regions.addTableRegions(page, record)
	}
	if err != nil {
		return nil, err
	}
	page.AttachTo(resp)
	return resp, nil
}

func (s *Service) GetRegion(ctx context.Context, req *metasrvpb.GetRegionRequest) (*metasrvpb.GetRegionResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	id := metasrv.RegionID(req.GetRegionId())
	record, err := router.GetWithoutColumns(view, id.Table())
	region := router.FindRegion(record.Route, id)
	if err != nil || region == nil {
		return nil, router.MissingRegion(view, id)
	}
	t := s.member.Term()
	cluster, err := s.monitor.SnapshotCluster(view, false)
	if err != nil {
		return nil, err
	}
	regions := s.newRegionLister(cluster)
	resp := &metasrvpb.GetRegionResponse{Header: view.Header(), Region: regions.regionInfo(record, region, regions.problems.Of(record, region))}
	if running := procedure.OfRegion(view, id); running != 0 {
		r, err := procedure.Get(view, running)
		if err != nil {
			return nil, err
		}
		if resp.Procedure, err = procedureWithProgress(ctx, t, view.View, r); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// regionLister builds the RegionInfo messages of a response, reusing its buffers.
type regionLister struct {
	*observed.Cluster
	problems observed.Problems
	// node and onlyProblems are the filters of the request.
	node         uint64
	onlyProblems bool
	// route is a scratch record for decoding each table's route.
	route storagepb.RouteRecord
	// region and replicas are scratch messages, overwritten for each region.
	region   metasrvpb.RegionInfo
	replicas []*replicaBuffer
}

func (s *Service) newRegionLister(c *observed.Cluster) *regionLister {
	return &regionLister{Cluster: c, problems: c.Problems(s.member.PauseReason(c.View))}
}

// candidateRoutes returns the routes that may match the request's filters, starting after the given
// table id. index may be nil if no filter is set.
func (l *regionLister) candidateRoutes(index *observed.Index, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	switch {
	case l.node != 0:
		return index.OnNode(metasrv.NodeID(l.node), after)
	case l.onlyProblems:
		return index.PossiblyUnhealthyRoutes(l.Cluster, after)
	}
	return router.StoredAfter(l.View, after)
}

// addEncodedRoute is like addTableRegions, but takes an encoded route. It decodes the route only if
// it may match the node filter.
func (l *regionLister) addEncodedRoute(page *respond.Page, stored router.StoredRoute) error {
	if l.node != 0 && !stored.HasReplicaOn(metasrv.NodeID(l.node)) {
		return nil
	}
	table, err := catalog.GetStoredTable(l.View, stored.Table)
	if err == nil {
		err = stored.Decode(&l.route)
	}
	if err != nil {
		return err
	}
	return l.addTableRegions(page, router.Record{Table: table.Outline(), Route: &l.route})
}

// addTableRegions appends the regions of table r that match the filters to page.
func (l *regionLister) addTableRegions(page *respond.Page, r router.Record) error {
	for _, region := range router.RegionsByID(r.Route) {
		if err := page.CheckContext(); err != nil {
			return err
		}
		if l.node != 0 && !slices.ContainsFunc(region.GetReplicas(), func(r *storagepb.ReplicaRecord) bool { return r.GetNodeId() == l.node }) {
			continue
		}
		problem := l.problems.Of(r, region)
		if l.onlyProblems && problem == "" {
			continue
		}
		if err := page.Add(l.regionInfo(r, region, problem)); err != nil {
			return err
		}
	}
	return nil
}

// regionInfo converts region to its API message. The next call overwrites the result, so the caller
// must encode it first.
func (l *regionLister) regionInfo(r router.Record, region *storagepb.RegionRecord, problem string) *metasrvpb.RegionInfo {
	info := &l.region
	info.RegionId = region.GetRegionId()
	info.TableName = r.Table.GetName()
	info.TableState = r.Table.GetState()
	info.PartitionNumber = region.GetPartitionNumber()
	info.LeaderEpoch = region.GetLeaderEpoch()
	info.ConfVersion = region.GetConfVersion()
	info.Demoting = region.GetDemoting()
	info.Problem = problem
	info.Replicas = info.Replicas[:0]
	for i, replica := range region.GetReplicas() {
		if i == len(l.replicas) {
			l.replicas = append(l.replicas, &replicaBuffer{})
		}
		info.Replicas = append(info.Replicas, l.fillReplica(l.replicas[i], region, replica))
	}
	return info
}

// replicaBuffer is a reusable Replica message with preallocated storage for its Stat field.
type replicaBuffer struct {
	metasrvpb.Replica
	stat metasrvpb.RegionStat
}

// fillReplica converts r to its API message, using out as storage. It overwrites the previous
// content of out.
func (l *regionLister) fillReplica(out *replicaBuffer, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) *metasrvpb.Replica {
	node := metasrv.NodeID(r.GetNodeId())
	out.ReplicaId = r.GetReplicaId()
	out.Peer = l.Peer(node)
	out.InSync = r.CountsAsInSync()
	out.Eligible = nil
	if r.GetEligible() {
		out.Eligible = new(true)
	}
	out.Lost = l.HasStorageChanged(r)
	out.Stat = nil
	switch {
	case r.GetReplicaId() == region.GetLeaderReplicaId():
		out.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	case r.GetLearner():
		out.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	default:
		out.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	}
	if l.Tracker != nil {
		if report, ok := l.Tracker.Region(node, metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId())); ok {
			report.SetStat(&out.stat)
			out.Stat = &out.stat
		}
	}
	return &out.Replica
}
