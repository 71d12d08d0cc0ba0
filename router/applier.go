package router

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/backuplog"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// NodeLookupFunc looks up a node's registration, and returns false if there is none. It must depend
// only on v.
type NodeLookupFunc func(v state.View, id metasrv.NodeID) (metasrv.Registration, bool)

// cached returns a memoized version of r that is bound to v.
func (r NodeLookupFunc) cached(v state.View) func(metasrv.NodeID) (metasrv.Registration, bool) {
	type entry struct {
		id           metasrv.NodeID
		registration metasrv.Registration
		ok           bool
	}
	var buffer [16]entry
	known := buffer[:0] // a list, not a map, because a table has replicas on few nodes
	return func(id metasrv.NodeID) (metasrv.Registration, bool) {
		for i := range known {
			if known[i].id == id {
				return known[i].registration, known[i].ok
			}
		}
		a := entry{id: id}
		a.registration, a.ok = r(v, id)
		if len(known) < maxCachedNodes {
			known = append(known, a)
		}
		return a.registration, a.ok
	}
}

// maxCachedNodes limits the number of memoized registrations, because they are searched linearly.
const maxCachedNodes = 64

// applier executes the router's commands.
type applier struct {
	onRename   RenameHook
	registered NodeLookupFunc
	// scratch is reused across commands to avoid allocations.
	scratch *storagepb.RouteRecord
}

// maxScratchRouteRegions limits the memory held by applier.scratch. A scratch route with more
// regions is discarded.
const maxScratchRouteRegions = 1024

// scratchRoute returns a reused route that is valid only during the current command. It may have
// old content, so the caller must set all fields.
func (a *applier) scratchRoute() *storagepb.RouteRecord {
	if a.scratch == nil || len(a.scratch.Regions) > maxScratchRouteRegions {
		a.scratch = &storagepb.RouteRecord{}
	}
	return a.scratch
}

// plannedRoute returns the stored route of a table that is being created. The result is valid only
// during the current command.
func (a *applier) plannedRoute(v state.View, table *storagepb.TableRecord) (*storagepb.RouteRecord, error) {
	id := metasrv.TableID(table.Id)
	value := routeValue(v, id)
	if value == nil {
		return nil, errNoRoute(table)
	}
	route := a.scratchRoute()
	if err := state.DecodeReusingSlices(value, route); err != nil {
		return nil, fmt.Errorf("%s: %w", routeKey(id), err)
	}
	return route, nil
}

// NewApplier returns the applier of the router. Each command returns a TableResult with the table
// and its route after the command. The result of ConfirmDropped is empty, and the results of
// UndropTable and PurgeTable have no route.
func NewApplier(registered NodeLookupFunc) state.Applier {
	return NewApplierWithHook(registered, func(state.Tx, *storagepb.TableRecord, metasrv.TableName) error { return nil })
}

// NewApplierWithHook is like NewApplier. From cluster version 5 on, each rename calls onRename.
func NewApplierWithHook(registered NodeLookupFunc, onRename RenameHook) state.Applier {
	a := &applier{registered: registered, onRename: onRename}
	return state.NewApplier(
		state.WithRequiredVersion(state.OnReusingMessage(storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE, a.createTable), minVersionForCreate),
		state.WithRequiredVersion(state.OnReusingMessage(storagepb.CommandKind_COMMAND_KIND_COMMIT_TABLE, a.commitTable), catalog.MinVersionForSchema[*storagepb.CommitTable]),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE, a.changeTable).Since(catalog.ChangeTableMinVersion), minVersionForChange),
		state.On(storagepb.CommandKind_COMMAND_KIND_APPLY_MIN_IN_SYNC_DEFAULT, a.applyMinInSyncDefault).Since(config.MinInSyncMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_RENAME_AND_FENCE, a.renameTable).Since(catalog.TableIdentityMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_BEGIN_TABLE_RESTORE, a.beginTableRestore).Since(backuplog.MinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_ABORT_TABLE, a.abortTable),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, a.dropTable), minVersionForDrop),
		state.On(storagepb.CommandKind_COMMAND_KIND_UNDROP_TABLE, a.undropTable).Since(config.DropRetentionMinVersion),
		state.On(storagepb.CommandKind_COMMAND_KIND_PURGE_TABLE, a.purgeTable).Since(config.DropRetentionMinVersion),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CONFIRM_DROPPED, a.confirmDropped), minVersionForConfirm),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, a.changeRegions).Since(ChangeRegionsMinVersion), minVersionForChanges),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_RESTORE_TABLES, a.restoreTables).Since(RestoreTablesMinVersion), minVersionForRestore),
	)
}

// ChangeRegionsMinVersion is the command version that introduced CHANGE_REGIONS,
// CreateTable.replicas and CreateTable.unclean_failover. Below this cluster version, such commands
// are rejected before they reach the raft log.
const ChangeRegionsMinVersion = 2

// minVersionForChanges returns the minimum command version that cmd requires.
func minVersionForChanges(cmd *storagepb.ChangeRegions) uint32 {
	if slices.ContainsFunc(cmd.GetChanges(), func(c *storagepb.RegionChange) bool { return c.GetElect().GetLogEnd() != nil }) {
		return EpochStartsMinVersion
	}
	if slices.ContainsFunc(cmd.GetChanges(), watermark.NeedsSharedMinVersion) {
		return watermark.SharedMinVersion
	}
	if slices.ContainsFunc(cmd.GetChanges(), watermark.NeedsMinVersion) {
		return watermark.MinVersion
	}
	if slices.ContainsFunc(cmd.GetChanges(), func(c *storagepb.RegionChange) bool { return c.GetAnnounceAddresses() != nil }) {
		return heartbeat.AddressStateMinVersion
	}
	return ChangeRegionsMinVersion
}

// minVersionForCreate returns the minimum command version that cmd requires, or 0 if any version
// works.
func minVersionForCreate(cmd *storagepb.CreateTable) uint32 {
	if cmd.GetSharedStoreId() != 0 {
		return heartbeat.SharedStorageMinVersion
	}
	if cmd.GetMinInSyncReplicas() > 0 {
		return config.MinInSyncMinVersion
	}
	if version := catalog.MinVersionForSchema(cmd); version != 0 {
		return version
	}
	if cmd.GetPartitionRule().GetExpression() != nil {
		return heartbeat.AbilitiesMinVersion
	}
	if cmd.GetReplicas() > 0 || cmd.GetUncleanFailover() {
		return ChangeRegionsMinVersion
	}
	return 0
}

// minVersionForConfirm returns the minimum command version that cmd requires, or 0 if any version
// works.
func minVersionForConfirm(cmd *storagepb.ConfirmDropped) uint32 {
	if len(cmd.GetPurgedTableIds()) > 0 {
		return heartbeat.SharedStorageMinVersion
	}
	if len(cmd.GetNodes()) > 0 {
		return heartbeat.BatchedDropsMinVersion
	}
	return 0
}

// tableByToken returns the table with the given id, regardless of its lifecycle state. It returns
// ErrCreationEnded if the table doesn't exist or its creation token differs.
func tableByToken(v state.View, id metasrv.TableID, token uint64) (*storagepb.TableRecord, error) {
	table, err := catalog.GetTable(v, id)
	switch {
	case isNotFound(err):
		return nil, metasrv.ErrCreationEnded.With("table %d does not exist: its creation was aborted, or never began", id)
	case err != nil:
		return nil, err
	case table.CreationToken != token:
		return nil, metasrv.ErrCreationEnded.With("table %d was not created with this token", id)
	}
	return table, nil
}

// creationEndedError returns ErrCreationEnded with the reason why the table is not in the state
// CREATING.
func creationEndedError(table *storagepb.TableRecord) error {
	name := catalog.Name(table)
	switch table.State {
	case metasrvpb.TableState_TABLE_STATE_PUBLIC:
		return metasrv.ErrCreationEnded.With("table %q (id %d) was already committed", name, table.Id)
	case metasrvpb.TableState_TABLE_STATE_DROPPING, metasrvpb.TableState_TABLE_STATE_RETAINED:
		return metasrv.ErrCreationEnded.With("table %q (id %d) was dropped", name, table.Id)
	}
	return metasrv.ErrCreationEnded.With("creation of table %q (id %d) was aborted: %s", name, table.Id, table.Reason)
}
