package router

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ReplicasToDrop returns a DropRegion instruction for each obsolete replica in a node's full
// report. It also returns the replicas of aborted or dropped tables that the node has already
// deleted, for a ConfirmDropped command. v must come from a read barrier that began after the
// report arrived.
//
// A replica is obsolete if its table is ABORTING, DROPPING or gone, or if the route doesn't list
// it. There are three exceptions. A replica with ids that this cluster never assigned may belong to
// another cluster. A replica that the route lists on another node may be on a moved disk. After a
// restore, replicas of unreconciled regions and of lost tables are kept too: see OrphanPredicate.
//
// The function reads each non-PUBLIC table and each reported table once.
func ReplicasToDrop(v state.View, node metasrv.NodeID, report []heartbeat.RegionReport) (drop []*metasrvpb.DropRegion, confirmed []*storagepb.DroppedReplica, err error) {
	retired, err := abortingOrDroppingTables(v)
	if err != nil {
		return nil, nil, err
	}
	c := newDropChecker(v, retired)
	for _, r := range report {
		reason, _, err := c.dropReason(r)
		if err != nil {
			return nil, nil, err
		}
		if reason != "" {
			drop = append(drop, c.dropInstruction(r, reason))
		}
	}
	return drop, completedDrops(retired, node, report), nil
}

// UnknownReplicas returns the replicas in a node's full report that the replicated state doesn't
// list. They are either about to be dropped, or preserved after a restore.
type UnknownReplicas func(metasrv.NodeID, []heartbeat.RegionReport) ([]*metasrvpb.UnknownReplica, error)

// NewUnknownReplicaFinder returns an UnknownReplicas function that checks reports against v. The
// function caches table lookups across nodes.
func NewUnknownReplicaFinder(v state.View) (UnknownReplicas, error) {
	retired, err := abortingOrDroppingTables(v)
	return newDropChecker(v, retired).unknownReplicas, err
}

func (c *dropChecker) unknownReplicas(node metasrv.NodeID, report []heartbeat.RegionReport) (unknown []*metasrvpb.UnknownReplica, err error) {
	for _, r := range report {
		reason, kept, err := c.dropReason(r)
		if err != nil {
			return nil, err
		}
		if kept {
			reason = "it is kept, because it may be the last copy of rows"
		}
		if reason != "" {
			unknown = append(unknown, &metasrvpb.UnknownReplica{
				NodeId: uint64(node), RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica), Reason: reason, Kept: kept,
			})
		}
	}
	return unknown, nil
}

func (c *dropChecker) dropInstruction(r heartbeat.RegionReport, reason string) *metasrvpb.DropRegion {
	return &metasrvpb.DropRegion{
		RegionId: uint64(r.Region), ReplicaId: uint64(r.Replica), LeaderEpoch: r.LeaderEpoch, ConfVersion: r.ConfVersion, Reason: reason,
		Forks: c.forksFor(r),
	}
}

// abortingOrDroppingTables returns the tables that are ABORTING or DROPPING, in the order of their
// ids.
func abortingOrDroppingTables(v state.View) ([]Record, error) {
	var retired []Record
	for table, err := range catalog.Pending(v) {
		if err != nil {
			return nil, err
		}
		if !isAbortingOrDropping(table.State) {
			continue
		}
		record, err := withRoute(v, table)
		if err != nil {
			return nil, err
		}
		retired = append(retired, record)
	}
	return retired, nil
}

// completedDrops returns the replicas that node has deleted, but that are not yet marked as
// dropped. It checks the given ABORTING and DROPPING tables, and counts a replica as deleted if
// report omits it.
func completedDrops(retired []Record, node metasrv.NodeID, report []heartbeat.RegionReport) []*storagepb.DroppedReplica {
	if len(retired) == 0 {
		return nil
	}
	reported := make(map[replicaKey]bool, len(report))
	for _, r := range report {
		reported[replicaKey{r.Region, r.Replica}] = true
	}
	var found []*storagepb.DroppedReplica
	for _, record := range retired {
		for region, replica := range allReplicas(record.Route) {
			if replica.Dropped || replica.NodeId != uint64(node) {
				continue
			}
			id := replicaKeyOf(region, replica)
			if reported[id] || reported[replicaKey{id.region, 0}] {
				continue
			}
			found = append(found, &storagepb.DroppedReplica{RegionId: region.RegionId, ReplicaId: replica.ReplicaId})
		}
	}
	return found
}

// dropChecker decides which reported replicas must be dropped. It reads each table once.
type dropChecker struct {
	view        state.View
	nextTable   metasrv.TableID
	nextReplica metasrv.ReplicaID
	retired     map[metasrv.TableID]*storagepb.TableRecord
	// replicaIDs caches the sorted replica ids of each table's route. The entry is nil if the table
	// doesn't exist.
	replicaIDs map[metasrv.TableID][]uint64
	// orphans caches the result of OrphanPredicate for each table.
	orphans map[metasrv.TableID]func(metasrv.ReplicaID) bool
	// indexes caches the region numbers of each table.
	indexes map[metasrv.TableID]RegionIndex
	// outlines caches routes with their lineages.
	outlines map[metasrv.TableID]*routeOutline
}

func newDropChecker(v state.View, retired []Record) *dropChecker {
	c := &dropChecker{
		view:        v,
		indexes:     map[metasrv.TableID]RegionIndex{},
		outlines:    map[metasrv.TableID]*routeOutline{},
		orphans:     map[metasrv.TableID]func(metasrv.ReplicaID) bool{},
		nextTable:   catalog.NextTableID(v),
		nextReplica: NextReplicaID(v),
		retired:     make(map[metasrv.TableID]*storagepb.TableRecord, len(retired)),
		replicaIDs:  make(map[metasrv.TableID][]uint64),
	}
	for _, record := range retired {
		c.retired[metasrv.TableID(record.Table.Id)] = record.Table
	}
	return c
}

// dropReason returns why the reported replica must be dropped, or "" if it must stay. kept is true
// if the replica is unknown, but is preserved because it may be newer than a restored backup.
func (c *dropChecker) dropReason(r heartbeat.RegionReport) (reason string, kept bool, err error) {
	id := r.Region.Table()
	if id < metasrv.FirstTableID {
		return "", false, nil
	}
	if id < c.nextTable && r.Replica < c.nextReplica {
		if reason, err = c.obsoleteReason(r); reason == "" || err != nil {
			return "", false, err
		}
	}
	if c.orphans[id] == nil {
		if c.orphans[id], err = OrphanPredicate(c.view, id); err != nil {
			return "", false, err
		}
	}
	if kept = c.orphans[id](r.Replica) || isRouteUnverified(c.view, id); !kept && IsTableUnreconciled(c.view, id) {
		it := regionIterator{rest: routeValue(c.view, id)}
		// An unknown region may replace a waiting one.
		kept = c.hasLeftRoute(r.Region) || it.seek(r.Region) && it.region.leader == 0
		err = routeError(id, it.err)
	}
	if kept || err != nil {
		return "", kept, err
	}
	return reason, false, nil
}

// obsoleteReason returns why the reported replica is obsolete, or "" if it is still in use.
func (c *dropChecker) obsoleteReason(r heartbeat.RegionReport) (string, error) {
	id := r.Region.Table()
	if table := c.retired[id]; table != nil {
		return creationEndedError(table).Error(), nil
	}
	wanted, err := c.replicasOf(id)
	switch {
	case err != nil:
		return "", err
	case wanted == nil:
		return fmt.Sprintf("there is no table %d: it was dropped", id), nil
	case r.Replica == 0:
		return "", nil
	}
	if _, found := slices.BinarySearch(wanted, uint64(r.Replica)); !found {
		return fmt.Sprintf("replica %d was removed from region %s", r.Replica, r.Region), nil
	}
	return "", nil
}

func (c *dropChecker) replicasOf(id metasrv.TableID) ([]uint64, error) {
	if ids, ok := c.replicaIDs[id]; ok {
		return ids, nil
	}
	value, ok := c.view.Get(routeKey(id))
	if !ok {
		c.replicaIDs[id] = nil
		return nil, nil
	}
	ids, err := replicaIDsIn(value)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", routeKey(id), err)
	}
	slices.Sort(ids)
	c.replicaIDs[id] = ids
	return ids, nil
}
