package router

import (
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MaxRegionChanges is the maximum number of changes in one command.
const MaxRegionChanges = 1000

// Changer returns a function that applies ChangeRegions within another command's transaction.
func Changer(registered NodeLookupFunc) func(state.Tx, *storagepb.ChangeRegions) (*storagepb.ChangeRegionsResult, error) {
	return (&applier{registered: registered}).changeRegions
}

// changeRegions applies the changes in order. A refused change doesn't stop the others, and each
// change sees the effects of earlier ones. The result shows each region as of the end of the
// command. More than MaxRegionChanges changes return ErrInvalidArgument.
func (a *applier) changeRegions(tx state.Tx, cmd *storagepb.ChangeRegions) (*storagepb.ChangeRegionsResult, error) {
	if len(cmd.Changes) > MaxRegionChanges {
		return nil, metasrv.InvalidArgument("changes", "has %d entries, but one command can have at most %d", len(cmd.Changes), MaxRegionChanges)
	}
	c := &regionChanger{tx: tx, registered: a.registered.cached(tx), tables: make(map[metasrv.TableID]*changedRoute)}
	result := &storagepb.ChangeRegionsResult{Results: make([]*storagepb.RegionChangeResult, 0, len(cmd.Changes))}
	for _, change := range cmd.Changes {
		r := &storagepb.RegionChangeResult{}
		err := c.applyChange(change, r)
		if e, ok := errors.AsType[*metasrv.Error](err); ok {
			r.Refusal = &storagepb.Refusal{Reason: e.Reason, Message: e.Message, Field: e.Field}
		} else if err != nil {
			return nil, err
		}
		result.Results = append(result.Results, r)
	}
	for _, t := range c.order {
		if t.changed {
			t.route.RouteVersion++
			putRoute(tx, t.route)
		}
	}
	return result, nil
}

// regionChanger applies one ChangeRegions command. It caches routes, because one command may change
// all regions of a table.
type regionChanger struct {
	tx         state.Tx
	registered func(metasrv.NodeID) (metasrv.Registration, bool)
	tables     map[metasrv.TableID]*changedRoute
	order      []*changedRoute // the values of tables, in deterministic order
}

// changedRoute is a cached route with a flag for whether it must be written back. route is nil if
// the table is neither PUBLIC nor RETAINED.
type changedRoute struct {
	route   *storagepb.RouteRecord
	changed bool
}

// regionChange is the context for applying one change to a region. Its methods modify the region
// only after all checks have passed.
type regionChange struct {
	*regionChanger
	route  *storagepb.RouteRecord
	region *storagepb.RegionRecord
	result *storagepb.RegionChangeResult
}

// applyChange executes one change. It returns a *metasrv.Error if the change is refused.
func (c *regionChanger) applyChange(cmd *storagepb.RegionChange, result *storagepb.RegionChangeResult) error {
	id := metasrv.RegionID(cmd.RegionId)
	table, err := c.loadRoute(id.Table())
	if err != nil {
		return err
	}
	region := FindRegion(table.route, id)
	if region == nil {
		return metasrv.ErrRegionNotFound.With("region %s does not exist, or its table is not public", id)
	}
	result.Region = region
	if cmd.LeaderEpoch != region.LeaderEpoch || cmd.ConfVersion != region.ConfVersion {
		return metasrv.ErrRegionChanged.With("region %s has changed: it has leader_epoch %d and conf_version %d, but the change was planned for %d and %d",
			id, region.LeaderEpoch, region.ConfVersion, cmd.LeaderEpoch, cmd.ConfVersion)
	}
	if AwaitsRestore(region) {
		return AwaitsRestoreError(id)
	}
	r := regionChange{regionChanger: c, route: table.route, region: region, result: result}
	changed, err := r.apply(cmd)
	if err != nil || !changed {
		return err
	}
	region.ConfVersion++
	table.changed = true
	return nil
}

// apply dispatches cmd by its type. changed is false if cmd is a no-op.
func (r regionChange) apply(cmd *storagepb.RegionChange) (changed bool, err error) {
	switch change := cmd.Change.(type) {
	case *storagepb.RegionChange_Elect:
		return true, r.elect(change.Elect)
	case *storagepb.RegionChange_BeginDemotion:
		if err := r.checkLeaderUsesLeases(); err != nil {
			return false, err // a leader without leases can't be demoted
		}
		changed = !r.region.Demoting
		r.region.Demoting = true
		return changed, nil
	case *storagepb.RegionChange_SetInSync:
		return r.setInSync(change.SetInSync)
	case *storagepb.RegionChange_AddReplica:
		return true, r.addReplica(change.AddReplica)
	case *storagepb.RegionChange_Recreate:
		return true, r.recreate(change.Recreate)
	case *storagepb.RegionChange_Reassign:
		return true, r.reassign(change.Reassign)
	case *storagepb.RegionChange_RemoveReplica:
		return true, r.removeReplica(change.RemoveReplica)
	case *storagepb.RegionChange_AnnounceAddresses:
		return true, nil
	}
	return false, metasrv.InvalidArgument("change", "is missing for region %s", r.id())
}

func (c *regionChanger) loadRoute(id metasrv.TableID) (*changedRoute, error) {
	if t := c.tables[id]; t != nil {
		return t, nil
	}
	t := &changedRoute{}
	if catalog.IsMaintained(tableState(c.tx, id)) {
		route, err := Route(c.tx, id)
		if err != nil {
			return nil, err
		}
		t.route = route
	}
	c.tables[id] = t
	c.order = append(c.order, t)
	return t, nil
}

// tableState returns the state of a table, or TABLE_STATE_UNSPECIFIED if the table does not exist.
func tableState(v state.View, id metasrv.TableID) metasrvpb.TableState {
	return catalog.StateIn(catalog.TableValue(v, id))
}

func (r regionChange) id() metasrv.RegionID { return metasrv.RegionID(r.region.RegionId) }

// replica returns the region's replica with the given id, or ErrReplicaNotFound.
func (r regionChange) replica(id uint64) (*storagepb.ReplicaRecord, error) {
	if found := replicaOf(r.region, id); found != nil {
		return found, nil
	}
	return nil, metasrv.ErrReplicaNotFound.With("region %s has no replica %d", r.id(), id)
}

// replicaOf returns the replica with the given id in region, or nil.
func replicaOf(region *storagepb.RegionRecord, id uint64) *storagepb.ReplicaRecord {
	for _, have := range region.Replicas {
		if have.ReplicaId == id {
			return have
		}
	}
	return nil
}

// isLost reports whether replica was created in a different data folder than its node currently
// uses.
func (r regionChange) isLost(replica *storagepb.ReplicaRecord) bool {
	current, ok := r.registered(metasrv.NodeID(replica.NodeId))
	return isLost(replica, current, ok)
}

// isLost reports whether replica was created in a different data folder than its node currently
// uses. current is the node's registration. It returns false for unregistered nodes, and for group
// members, which manage their own replicas.
func isLost(replica *storagepb.ReplicaRecord, current metasrv.Registration, registered bool) bool {
	return registered && current.Group == "" && replica.StorageGeneration != current.StorageGeneration
}
