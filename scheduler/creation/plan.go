package creation

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/proto/metasrv/storage/wire"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// defaultCreationTimeout is how long a frontend may take to create the replicas of a table.
const defaultCreationTimeout = time.Minute

// Plan validates req, places the table's regions on live nodes, and returns the CreateTable
// command. legacy is true for callers of the GreptimeDB protocol, which has no separate commit
// step.
//
// The caller must call done with the revision of the applied command, or with 0 if it failed. Until
// then, the planned replicas count towards the node loads that other creations see.
func (l *Loop) Plan(
	ctx context.Context, view state.View, req *metasrvpb.CreateRequest, legacy bool,
) (command *storagepb.CreateTable, done func(revision uint64), err error) {
	return l.plan(ctx, view, req, legacy, schemaAbilities(req))
}

// PlanRestore is like Plan, for a table that keeps the schema of a backup as it is.
func (l *Loop) PlanRestore(
	ctx context.Context, view state.View, req *metasrvpb.CreateRequest,
) (command *storagepb.CreateTable, done func(revision uint64), err error) {
	return l.plan(ctx, view, req, false, schema.Abilities(req.GetSchema()))
}

// plan is Plan for a table whose schema needs the given abilities.
func (l *Loop) plan(
	ctx context.Context, view state.View, req *metasrvpb.CreateRequest, legacy bool, abilities metasrvpb.AbilitySet,
) (command *storagepb.CreateTable, done func(revision uint64), err error) {
	regions, err := router.PlanRegions(req)
	if err != nil {
		return nil, nil, err
	}
	unreachable := req.GetUnreachableNodeIds()
	for _, id := range unreachable {
		l.Tracker.RecordUnreachable(metasrv.NodeID(id), time.Now())
	}
	reserved, err := catalog.ThroughputOf("schema.options", req.GetSchema().GetOptions())
	if err != nil {
		return nil, nil, err
	}
	if err := catalog.CheckOptions(view, req.GetSchema().GetOptions(), nil); err != nil {
		return nil, nil, err
	}
	perReplica := reserved.PerRegion(len(regions))
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return nil, nil, err
	}
	rules := placement.Rules(settings.Rules).ForTable(catalog.NameOf(req.GetTableName()))
	replicaCounts, err := replicaCountsFor(view, req, legacy)
	if err != nil {
		return nil, nil, err
	}
	var placed [][]scheduler.Assignment
	var store metasrv.StoreID
	done, err = l.placer.place(ctx, view, l.Term, func(c *candidateCache) (_ observed.Counts, err error) {
		statuses, loads := c.excludeNodes(unreachable)
		if store, err = chooseStore(req, statuses, legacy); err != nil {
			return nil, err
		}
		if err := checkStoreCompared(view, store, statuses); err != nil {
			return nil, err
		}
		request := scheduler.Request{
			Regions: len(regions), Rotation: l.placer.rotation.Add(1), AllowLegacy: legacy, SharedStore: store,
			ReservedRCUs: perReplica.RCUs, ReservedWCUs: perReplica.WCUs, Abilities: requiredAbilities(view, req, abilities),
		}.WithRules(rules)
		for _, request.Replicas = range replicaCounts {
			if placed, err = placeTable(view, req.GetGroup(), statuses, loads, request); err == nil || errors.Is(err, metasrv.ErrNodesNotHeard) {
				break
			}
		}
		return countByNode(placed, perReplica), err
	})
	if errors.Is(err, metasrv.ErrTooFewDatanodes) && len(replicaCounts) > 1 {
		err = fmt.Errorf("%w (the table needs that many because of min-in-sync-replicas)", err)
	}
	if err != nil && len(unreachable) > 0 {
		err = fmt.Errorf("%w (left out, because they failed, or the caller can't reach them: %s)", err, strings.Trim(fmt.Sprint(unreachable), "[]"))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("place table %s: %w", catalog.NameOf(req.GetTableName()), err)
	}
	command = newCreateTableCommand(req, regions, placed, legacy)
	command.UncleanFailover, command.MinInSyncReplicas = req.GetUncleanFailover(), req.GetMinInSyncReplicas()
	command.SharedStoreId = uint64(store)
	if view.ClusterVersion() >= router.ChangeRegionsMinVersion {
		command.Replicas = req.GetReplicas() // older members don't know this field
	}
	if !command.Commit {
		if err := l.limiter.admit(proto.Size(command)); err != nil {
			done(0)
			return nil, nil, err
		}
	}
	return command, done, nil
}

// chooseStore returns the store for a new table, or 0 if it is not shared.
func chooseStore(req *metasrvpb.CreateRequest, statuses []heartbeat.NodeStatus, legacy bool) (metasrv.StoreID, error) {
	switch {
	case req.GetStorage() != metasrvpb.StorageKind_STORAGE_KIND_SHARED:
		return 0, nil
	case legacy:
		return 0, router.UnsupportedOnSharedStorage("tables of the GreptimeDB protocol")
	case req.GetSharedStoreId() != 0:
		return metasrv.StoreID(req.GetSharedStoreId()), nil
	}
	var stores []uint64
	for _, s := range statuses {
		if id := s.Record.GetInfo().GetSharedStoreId(); id != 0 && s.State != metasrvpb.NodeState_NODE_STATE_DOWN && !slices.Contains(stores, id) {
			stores = append(stores, id)
		}
	}
	switch len(stores) {
	case 0:
		return 0, metasrv.ErrNoLiveDatanode.With("no live datanode uses a shared store")
	case 1:
		return metasrv.StoreID(stores[0]), nil
	}
	return 0, metasrv.InvalidArgument("shared_store_id", "is missing, but the datanodes use several stores: %s. See which: metactl node list",
		strings.Trim(fmt.Sprint(stores), "[]"))
}

// checkStoreCompared returns ErrNotReady while a store may have tables that a restored state lacks.
// A new table could take the name of one.
func checkStoreCompared(view state.View, store metasrv.StoreID, statuses []heartbeat.NodeStatus) (err error) {
	for _, s := range statuses {
		if store == 0 || s.Record.GetInfo().GetSharedStoreId() != uint64(store) {
			continue
		}
		if !router.MayHaveOrphans(view, s.ID) {
			return nil
		}
		err = metasrv.ErrNotReady.With("the tables in shared store %d are still being restored: see metactl quarantine show", store)
	}
	return err
}

// replicaCountsFor returns the values of scheduler.Request.Replicas to try. A table with a minimum
// of in-sync replicas gets one more if possible, so that a datanode can stop.
func replicaCountsFor(view state.View, req *metasrvpb.CreateRequest, legacy bool) ([]int, error) {
	if req.GetStorage() == metasrvpb.StorageKind_STORAGE_KIND_SHARED {
		return []int{1}, nil
	}
	if n, limit := req.GetMinInSyncReplicas(), cmp.Or(req.GetReplicas(), router.MaxReplicas); n > limit {
		return nil, metasrv.InvalidArgument("min_in_sync_replicas", "is %d, but the regions have at most %d replicas", n, limit)
	}
	settings, err := config.Of(view)
	minimum := int(cmp.Or(req.GetMinInSyncReplicas(), settings.GetMinInSyncReplicas()))
	if req.GetReplicas() > 0 || minimum < 2 || legacy || req.GetGroup() != "" {
		return []int{int(req.GetReplicas())}, err
	}
	return []int{min(minimum+1, router.MaxReplicas), minimum}, nil
}

// schemaAbilities returns the abilities that the schema of a new table needs. It returns none if
// the command will be refused for its schema.
func schemaAbilities(req *metasrvpb.CreateRequest) metasrvpb.AbilitySet {
	initial, err := catalog.InitialSchema(req.GetSchema())
	if err != nil {
		return 0
	}
	return schema.Abilities(initial)
}

// requiredAbilities returns the abilities that the datanodes of a new table need, including those
// for its schema. It returns none if the command will be refused for the cluster version.
func requiredAbilities(view state.View, req *metasrvpb.CreateRequest, forSchema metasrvpb.AbilitySet) metasrvpb.AbilitySet {
	if view.ClusterVersion() < heartbeat.AbilitiesMinVersion {
		return 0
	}
	if req.GetMinInSyncReplicas() > 1 {
		return forSchema | metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_MIN_IN_SYNC)
	}
	return forSchema
}

// newCreateTableCommand returns the command that creates a table with the placed regions.
func newCreateTableCommand(
	req *metasrvpb.CreateRequest, regions []*storagepb.PlannedRegion, placed [][]scheduler.Assignment, legacy bool,
) *storagepb.CreateTable {
	command := &storagepb.CreateTable{
		Name:              req.GetTableName(),
		Schema:            req.GetSchema(),
		PartitionRule:     req.GetPartitionRule(),
		TableInfo:         req.GetTableInfo(),
		CreationToken:     newCreationToken(),
		CreationTimeoutMs: req.GetCreationTimeoutMs(),
		WallTimeMs:        time.Now().UnixMilli(),
		Commit:            legacy,
	}
	command.CreationTimeoutMs = cmp.Or(command.CreationTimeoutMs, uint64(defaultCreationTimeout.Milliseconds()))
	// Allocate regions and replicas in slabs, because a table can have many of them.
	var planned wire.Slab[storagepb.PlannedRegion]
	var replicas wire.Slab[storagepb.PlannedReplica]
	command.Regions = planned.Alloc(nil, len(placed), 1)
	for i, assignments := range placed {
		region := command.Regions[i]
		region.Partition = regions[i].GetPartition()
		region.Replicas = replicas.Alloc(nil, len(assignments), len(placed)-i)
		for j, a := range assignments {
			region.Replicas[j].NodeId, region.Replicas[j].Incarnation = uint64(a.Node), uint64(a.Incarnation)
		}
	}
	return command
}

// newCreationToken returns a random, non-zero token that identifies a table creation.
func newCreationToken() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}
