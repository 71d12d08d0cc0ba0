package restore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

const (
	stateWaiting  = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_WAITING
	stateOrphaned = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ORPHANED
	stateDropped  = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DROPPED
)

// tableInspection holds one table's reconciliation state and the next change to make.
type tableInspection struct {
	id metasrv.TableID
	// name is the table's name, or nil if it is unknown.
	name  *metasrvpb.TableName
	state metasrvpb.RestoredTableState
	// waitingRegions is the number of regions that await reconciliation.
	waitingRegions      int
	waitsFor, wouldLose string
	// blockers, if not nil, supplies the wait reason in place of waitsFor.
	blockers *electionBlockers
	// change is the next change of the table, or nil. forcedChange, if set, is used instead when an
	// operator accepts data loss.
	change, forcedChange *storagepb.RestoreTable
	// nodesToAsk lists the nodes from which to request the table's description.
	nodesToAsk []metasrv.NodeID
	// missingFromState is true if the table is not in the restored state.
	missingFromState bool
	// awaitsSchema is true if a datanode has a newer schema, which may bring another name.
	awaitsSchema bool
}

func (f *tableInspection) newChange(a storagepb.RestoreAction) *storagepb.RestoreTable {
	return &storagepb.RestoreTable{TableId: uint64(f.id), Action: a}
}

// inspectTable compares the given table with the datanodes' reports. It returns nil if the table
// needs no reconciliation.
func (s *inventoryScan) inspectTable(id metasrv.TableID) (*tableInspection, error) {
	table, err := catalog.GetTable(s.view, id)
	if err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
		return nil, err
	}
	backup, err := router.UnreconciledRoute(s.view, id)
	if err != nil {
		return nil, err
	}
	if backup == nil {
		switch unverified, err := router.UnverifiedRoute(s.view, id); {
		case err != nil:
			return nil, err
		case unverified != nil:
			return s.inspectLeaselessTable(table, unverified), nil
		}
		return s.inspectOrphanedTable(id, table != nil)
	}
	route, err := router.Route(s.view, id)
	if err != nil {
		return nil, err
	}
	f := &tableInspection{id: id, name: table.GetName(), state: stateWaiting, waitingRegions: len(backup.Regions)}
	r := s.reportsOf(id, func(heartbeat.RegionReport) bool { return true })
	unchanged := s.unchangedRegions(backup, r)
	switch {
	case r.nodeRestarted:
		f.waitsFor = "a datanode that has restarted"
	case table.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING:
		s.inspectPendingCreation(f, backup, r)
	case len(unchanged) > 0:
		f.waitsFor, f.change = "its leaders", f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ELECT)
		f.change.Regions = unchanged
	case len(r.allReplicas()) == 0 && len(backup.Regions) == len(route.Regions):
		s.inspectUnreportedTable(f, route)
	default:
		s.newTableLayout(route, backup, r).inspect(f, table)
	}
	return f, nil
}

// unchangedRegions returns the regions whose leader can't have changed since the backup. Failover
// requires leases, so a region qualifies if its leader's node never used leases and no newer
// replica is reported.
func (s *inventoryScan) unchangedRegions(backup *storagepb.RouteRecord, r *tableReports) (regions []*storagepb.RegionRecord) {
	for _, region := range backup.Regions {
		fixed := slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			n := s.nodes[metasrv.NodeID(r.NodeId)]
			return r.ReplicaId == region.LeaderReplicaId && n.neverLeased && n.storageGeneration == r.StorageGeneration
		})
		isNewer := func(r reportedReplica) bool {
			return r.LeaderEpoch > region.LeaderEpoch && s.nodes[r.node].usesLeases || findReplicaConfig(configOf(region), r.id()) == nil
		}
		if fixed && !slices.ContainsFunc(r.regions[metasrv.RegionID(region.RegionId)], isNewer) {
			regions = append(regions, region)
		}
	}
	return regions
}

// inspectLeaselessTable checks a table whose datanodes used no leases at the time of the backup, so
// that its leaders could not change. If any of these nodes has since enabled leases, the table is
// suspended for reconciliation.
func (s *inventoryScan) inspectLeaselessTable(table *storagepb.TableRecord, backup *storagepb.RouteRecord) *tableInspection {
	f := &tableInspection{id: metasrv.TableID(table.Id), name: table.Name, state: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_UNCHANGED}
	switch {
	case slices.ContainsFunc(s.nodesByTable[f.id], func(id metasrv.NodeID) bool { return s.nodes[id].usesLeases }),
		!s.allReplicasMatch(backup, func(n datanode, _ *storagepb.ReplicaRecord) bool { return !n.usesLeases }):
		f.change = f.newChange(storagepb.RestoreAction_RESTORE_ACTION_SUSPEND)
	case len(s.unchangedRegions(backup, &tableReports{})) == len(backup.Regions):
		f.change = f.newChange(storagepb.RestoreAction_RESTORE_ACTION_VERIFY)
	}
	return f
}

// allNodesReported reports whether every node in route has sent a final report, and still uses the
// storage recorded for its replicas.
func (s *inventoryScan) allNodesReported(route *storagepb.RouteRecord) bool {
	return s.allReplicasMatch(route, func(n datanode, r *storagepb.ReplicaRecord) bool {
		return n.final && n.storageGeneration == r.StorageGeneration
	})
}

// hasGracePeriodEnded reports whether the quarantine has ended, and all nodes in route have had
// time to open their replicas.
func (s *inventoryScan) hasGracePeriodEnded(route *storagepb.RouteRecord) bool {
	return s.quarantineEnded && s.allReplicasMatch(route, func(n datanode, _ *storagepb.ReplicaRecord) bool { return n.hadTimeToOpen })
}

// allReplicasMatch reports whether predicate is true for every replica in route and its node. It
// skips unregistered nodes.
func (s *inventoryScan) allReplicasMatch(route *storagepb.RouteRecord, predicate func(datanode, *storagepb.ReplicaRecord) bool) bool {
	return !slices.ContainsFunc(route.Regions, func(region *storagepb.RegionRecord) bool {
		return slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			n, registered := s.nodes[metasrv.NodeID(r.NodeId)]
			return registered && !predicate(n, r)
		})
	})
}

// inspectUnreportedTable fills in f for a table that no datanode reports. The table counts as
// dropped once no datanode could still have it.
func (s *inventoryScan) inspectUnreportedTable(f *tableInspection, route *storagepb.RouteRecord) {
	f.forcedChange = f.newChange(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE)
	d := &electionBlockers{mayBeOnAnyNode: true, tableUnreported: true}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			id := metasrv.NodeID(r.NodeId)
			switch n, registered := s.nodes[id]; {
			case !registered:
			case !n.final:
				d.silentNodes = append(d.silentNodes, id)
			case n.empty, n.storageGeneration != r.StorageGeneration:
				d.nodesMissingReplicas = append(d.nodesMissingReplicas, id)
			}
		}
	}
	if len(s.silentNodes)+len(d.silentNodes)+len(d.nodesMissingReplicas) > 0 {
		f.blockers, f.wouldLose = d, "the table, until a datanode reports it"
		return
	}
	f.state = stateDropped
	if s.hasGracePeriodEnded(route) {
		f.change = f.forcedChange
	}
}

// inspectPendingCreation fills in f for a table that was being created at the time of the backup.
// The creation is aborted only if all replicas are reported and empty, because an unreported
// replica may hold rows.
func (s *inventoryScan) inspectPendingCreation(f *tableInspection, backup *storagepb.RouteRecord, r *tableReports) {
	f.waitingRegions = 0 // don't count its regions: the table is not visible to clients yet
	end := f.newChange(storagepb.RestoreAction_RESTORE_ACTION_RELEASE)
	for _, region := range backup.Regions {
		if !compareReplicas(regionEvidence{backup: region, reported: r.regions[metasrv.RegionID(region.RegionId)]}).hasAllWrites {
			end.Action = storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE
		}
	}
	switch {
	case anyReplicaUsed(r.allReplicas(), backup):
		f.waitsFor, f.change = "its adoption", f.newChange(storagepb.RestoreAction_RESTORE_ACTION_PUBLISH)
	case !s.allNodesReported(backup) || len(s.silentNodes) > 0:
		f.waitsFor = "all datanodes: it was being created at the time of the backup"
		f.wouldLose, f.forcedChange = "the table, until a datanode reports rows of it", end
	case s.hasGracePeriodEnded(backup):
		f.waitsFor, f.change = "the end of its creation", end
	default:
		f.waitsFor = "the end of the quarantine: no datanode has rows of it, so its creation is given up then"
	}
}

// anyReplicaUsed reports whether any of replicas has been used, which proves that the table's
// creation was committed. created is the table's initial route.
func anyReplicaUsed(replicas []reportedReplica, created *storagepb.RouteRecord) bool {
	first := versionOf(configOf(created.Regions[0]))
	return slices.ContainsFunc(replicas, func(r reportedReplica) bool { return r.hasBeenUsed(first) })
}

// inspectRegions compares the reported replicas of each unreconciled region, and records the
// resulting elections or blockers in f.
func (l *tableLayout) inspectRegions(f *tableInspection) {
	s := l.scan
	elect, force := f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ELECT), f.newChange(storagepb.RestoreAction_RESTORE_ACTION_ELECT)
	f.blockers = &electionBlockers{}
	for _, region := range l.route.Regions {
		if l.waiting[region.RegionId] == nil {
			continue
		}
		c := l.compare(region.RegionId)
		if !c.hasAllWrites || !c.configIsLatest {
			f.nodesToAsk = l.reports.nodesToAsk
		}
		ready := c.hasAllWrites && (c.configIsLatest || len(f.nodesToAsk) == 0)
		if ready {
			doubt := l.mayBeReplaced(c)
			ready = doubt == nil
			f.blockers.addDoubt(s, doubt)
		}
		switch {
		case ready:
			elect.Regions = append(elect.Regions, c.electLeader(s.storageGenerationIfSilent))
		case len(c.reported) > 0:
			force.Regions = append(force.Regions, c.electLeader(s.storageGenerationIfSilent))
			force.ForcedRegions++
			fallthrough
		default:
			f.blockers.add(s, c)
		}
	}
	if len(elect.Regions) > 0 {
		f.change = elect
	}
	if len(force.Regions) > 0 {
		if f.wouldLose = describeForcedRegions(force.ForcedRegions); f.blockers.interrupted {
			f.wouldLose += ", and the interrupted change: truncated rows would come back"
		}
		force.Regions = append(force.Regions, elect.Regions...)
		f.forcedChange = force
	}
}

func describeForcedRegions(n uint32) string {
	return fmt.Sprintf("rows of %s that only the missing replicas have", plural.Count(int(n), "region"))
}
