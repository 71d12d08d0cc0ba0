package restore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

const (
	waiting  = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_WAITING
	orphaned = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_ORPHANED
	dropped  = metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_DROPPED
)

// finding holds one table's reconciliation state and the next change to make.
type finding struct {
	id metasrv.TableID
	// name is the table's name, or nil if it is unknown.
	name  *metasrvpb.TableName
	state metasrvpb.RestoredTableState
	// regions is the number of regions that await reconciliation.
	regions             int
	waitsFor, wouldLose string
	// blockers, if not nil, supplies the wait reason in place of waitsFor.
	blockers *blockers
	// change is the next change of the table, or nil. forcedChange, if set, is used instead when an
	// operator accepts data loss.
	change, forced *storagepb.RestoreTable
	// nodesToAsk lists the nodes from which to request the table's description.
	nodesToAsk []metasrv.NodeID
	// unknown is true if the table is not in the restored state.
	unknown bool
}

func (f *finding) action(a storagepb.RestoreAction) *storagepb.RestoreTable {
	return &storagepb.RestoreTable{TableId: uint64(f.id), Action: a}
}

// inspect compares the given table with the datanodes' reports. It returns nil if the table needs
// no reconciliation.
func (s *scan) inspect(id metasrv.TableID) (*finding, error) {
	table, err := catalog.GetTable(s.view, id)
	if err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
		return nil, err
	}
	backup, err := router.WaitingRoute(s.view, id)
	if err != nil {
		return nil, err
	}
	if backup == nil {
		switch unverified, err := router.UnverifiedRoute(s.view, id); {
		case err != nil:
			return nil, err
		case unverified != nil:
			return s.inspectUnverified(table, unverified), nil
		}
		return s.inspectOrphans(id, table != nil)
	}
	route, err := router.Route(s.view, id)
	if err != nil {
		return nil, err
	}
	f := &finding{id: id, name: table.GetName(), state: waiting, regions: len(backup.Regions)}
	r := s.reportsOf(id, func(heartbeat.RegionReport) bool { return true })
	unchanged := s.unchanged(backup, r)
	switch {
	case r.changed:
		f.waitsFor = "a datanode that has restarted"
	case table.GetState() == metasrvpb.TableState_TABLE_STATE_CREATING:
		s.inspectCreation(f, backup, r)
	case len(unchanged) > 0:
		f.waitsFor, f.change = "its leaders", f.action(storagepb.RestoreAction_RESTORE_ACTION_ELECT)
		f.change.Regions = unchanged
	case len(r.all()) == 0 && len(backup.Regions) == len(route.Regions):
		s.inspectAbsent(f, route)
	default:
		s.inspectRegions(f, route, backup, r)
	}
	return f, nil
}

// unchanged returns the regions in backup whose leader can't have changed since. That holds if the
// leader's node never used leases, and no newer replica is reported.
func (s *scan) unchanged(backup *storagepb.RouteRecord, r *reports) (regions []*storagepb.RegionRecord) {
	for _, region := range backup.Regions {
		fixed := slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			n := s.nodes[metasrv.NodeID(r.NodeId)]
			return r.ReplicaId == region.LeaderReplicaId && n.neverLeased && n.storage == r.StorageGeneration
		})
		isNewer := func(r replica) bool {
			return r.LeaderEpoch > region.LeaderEpoch && s.nodes[r.node].leased || memberOf(configOf(region), r.id()) == nil
		}
		if fixed && !slices.ContainsFunc(r.regions[metasrv.RegionID(region.RegionId)], isNewer) {
			regions = append(regions, region)
		}
	}
	return regions
}

// inspectUnverified checks a table whose datanodes used no leases at the time of the backup. If any
// of them uses leases now, the table is suspended for reconciliation.
func (s *scan) inspectUnverified(table *storagepb.TableRecord, backup *storagepb.RouteRecord) *finding {
	f := &finding{id: metasrv.TableID(table.Id), name: table.Name, state: metasrvpb.RestoredTableState_RESTORED_TABLE_STATE_UNCHANGED}
	switch {
	case slices.ContainsFunc(s.holders[f.id], func(id metasrv.NodeID) bool { return s.nodes[id].leased }),
		!s.allNodes(backup, func(n datanode, _ *storagepb.ReplicaRecord) bool { return !n.leased }):
		f.change = f.action(storagepb.RestoreAction_RESTORE_ACTION_SUSPEND)
	case len(s.unchanged(backup, &reports{})) == len(backup.Regions):
		f.change = f.action(storagepb.RestoreAction_RESTORE_ACTION_VERIFY)
	}
	return f
}

// allReported reports whether every node in route has sent a final report, and still uses the
// storage recorded for its replicas.
func (s *scan) allReported(route *storagepb.RouteRecord) bool {
	return s.allNodes(route, func(n datanode, r *storagepb.ReplicaRecord) bool { return n.final && n.storage == r.StorageGeneration })
}

// haveOpened reports whether the quarantine has ended, and all nodes in route have had time to open
// their replicas.
func (s *scan) haveOpened(route *storagepb.RouteRecord) bool {
	return s.confirmed && s.allNodes(route, func(n datanode, _ *storagepb.ReplicaRecord) bool { return n.opened })
}

// allNodes reports whether predicate is true for every replica in route and its node. It skips
// unregistered nodes.
func (s *scan) allNodes(route *storagepb.RouteRecord, holds func(datanode, *storagepb.ReplicaRecord) bool) bool {
	return !slices.ContainsFunc(route.Regions, func(region *storagepb.RegionRecord) bool {
		return slices.ContainsFunc(region.Replicas, func(r *storagepb.ReplicaRecord) bool {
			n, registered := s.nodes[metasrv.NodeID(r.NodeId)]
			return registered && !holds(n, r)
		})
	})
}

// inspectAbsent fills in f for a table that no datanode reports. The table counts as dropped once
// no datanode could still have it.
func (s *scan) inspectAbsent(f *finding, route *storagepb.RouteRecord) {
	f.forced = f.action(storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE)
	d := &blockers{anywhere: true, absent: true}
	for _, region := range route.Regions {
		for _, r := range region.Replicas {
			id := metasrv.NodeID(r.NodeId)
			switch n, registered := s.nodes[id]; {
			case !registered:
			case !n.final:
				d.silent = append(d.silent, id)
			case n.empty, n.storage != r.StorageGeneration:
				d.lacking = append(d.lacking, id)
			}
		}
	}
	if len(s.silent)+len(d.silent)+len(d.lacking) > 0 {
		f.blockers, f.wouldLose = d, "the table, until a datanode reports it"
		return
	}
	f.state = dropped
	if s.haveOpened(route) {
		f.change = f.forced
	}
}

// inspectCreation fills in f for a table that was being created at the time of the backup. The
// creation is aborted only if all replicas are reported and empty, because an unreported replica
// may hold rows.
func (s *scan) inspectCreation(f *finding, backup *storagepb.RouteRecord, r *reports) {
	f.regions = 0 // don't count its regions: the table is not visible to clients yet
	end := f.action(storagepb.RestoreAction_RESTORE_ACTION_RELEASE)
	for _, region := range backup.Regions {
		if !compare(evidence{backup: region, reported: r.regions[metasrv.RegionID(region.RegionId)]}).hasAllWrites {
			end.Action = storagepb.RestoreAction_RESTORE_ACTION_SET_ASIDE
		}
	}
	switch {
	case anyServed(r.all(), backup):
		f.waitsFor, f.change = "its adoption", f.action(storagepb.RestoreAction_RESTORE_ACTION_PUBLISH)
	case !s.allReported(backup) || len(s.silent) > 0:
		f.waitsFor = "all datanodes: it was being created at the time of the backup"
		f.wouldLose, f.forced = "the table, until a datanode reports rows of it", end
	case s.haveOpened(backup):
		f.waitsFor, f.change = "the end of its creation", end
	default:
		f.waitsFor = "the end of the quarantine: no datanode has rows of it, so its creation is given up then"
	}
}

// anyServed reports whether any of replicas has been used, which proves that the table's creation
// was committed. created is the table's initial route.
func anyServed(replicas []replica, created *storagepb.RouteRecord) bool {
	first := versionOf(configOf(created.Regions[0]))
	return slices.ContainsFunc(replicas, func(r replica) bool { return r.wasServed(first) })
}

// inspectRegions compares the reported replicas of each unreconciled region, and records the
// resulting elections or blockers in f.
func (s *scan) inspectRegions(f *finding, route, backup *storagepb.RouteRecord, r *reports) {
	elect, force := f.action(storagepb.RestoreAction_RESTORE_ACTION_ELECT), f.action(storagepb.RestoreAction_RESTORE_ACTION_ELECT)
	f.blockers = &blockers{}
	for _, region := range backup.Regions {
		e := evidence{backup: region, reported: r.regions[metasrv.RegionID(region.RegionId)], unclean: route.UncleanFailover, anySilent: len(s.silent) > 0}
		if len(e.reported) > 0 && s.nodes[e.reported[0].node].group != "" {
			e.group = s.nodes[e.reported[0].node].group
			e.anySilent = s.waitingGroups[e.group]
		}
		c := compare(e)
		if !c.hasAllWrites || !c.configIsLatest {
			f.nodesToAsk = r.undescribed
		}
		switch {
		case c.hasAllWrites && (c.configIsLatest || len(f.nodesToAsk) == 0):
			elect.Regions = append(elect.Regions, c.elected(s.silentStorage))
		case len(c.reported) > 0:
			force.Regions = append(force.Regions, c.elected(s.silentStorage))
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
		f.wouldLose = fmt.Sprintf("rows of %s that only the missing replicas have", plural(len(force.Regions), "region"))
		force.Regions = append(force.Regions, elect.Regions...)
		f.forced = force
	}
}
