package router

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Numbers of fields of RouteRecord.
const minInSyncField, minInSyncIsExplicitField = 11, 12

// MinInSync is a table's minimum of in-sync replicas. Region leaders get it with the configuration
// of their region, so a leader can't learn of a smaller in-sync set without learning the minimum.
type MinInSync struct {
	// Replicas is the number of in-sync replicas that a write needs. 0 is like 1.
	Replicas uint32
	// Explicit is false if the table follows the cluster's default.
	Explicit bool
}

// DefaultMinInSync returns what the cluster's default means for a table with that many replicas.
func DefaultMinInSync(clusterDefault, replicas uint32) MinInSync {
	if n := min(clusterDefault, replicas); n > 1 {
		return MinInSync{Replicas: n}
	}
	return MinInSync{}
}

// MinInSync returns the table's minimum without decoding the regions.
func (r StoredRoute) MinInSync() (m MinInSync) {
	_ = state.EachField(r.Value, func(number protowire.Number, n uint64, _ []byte) error { // Decode reports errors
		switch number {
		case minInSyncField:
			m.Replicas = uint32(n)
		case minInSyncIsExplicitField:
			m.Explicit = true
		}
		return nil
	})
	return m
}

func minInSyncOf(route *storagepb.RouteRecord) MinInSync {
	return MinInSync{route.MinInSyncReplicas, route.MinInSyncIsExplicit}
}

// CountInSync returns the size of a region's in-sync set.
func CountInSync(region *storagepb.RegionRecord) (n uint32) {
	for _, r := range region.GetReplicas() {
		if r.CountsAsInSync() {
			n++
		}
	}
	return n
}

// setMinInSync gives route the requested minimum, or the cluster's default for 0. After an error,
// route is unchanged.
func (a *applier) setMinInSync(v state.View, route *storagepb.RouteRecord, requested uint32) error {
	settings, err := config.Of(v)
	if err != nil {
		return err
	}
	replicas, wanted := ReplicationFactor(route), MinInSync{Replicas: requested, Explicit: true}
	if requested == 0 {
		wanted = DefaultMinInSync(settings.MinInSyncReplicas, replicas)
	}
	if requested > 1 && IsShared(route) {
		return UnsupportedOnSharedStorage("a minimum of in-sync replicas")
	}
	if requested > replicas {
		return metasrv.InvalidArgument("min_in_sync_replicas",
			"is %d, but the number of replicas is only %d. See: metactl table set-replicas --help", requested, replicas)
	}
	if wanted.Replicas > max(1, route.MinInSyncReplicas) {
		if err := a.checkGetInstructions(v, route, "can't enforce a minimum of in-sync replicas"); err != nil {
			return err
		}
		if err := RequireAbility(v, route, metasrvpb.Ability_ABILITY_MIN_IN_SYNC); err != nil {
			return err
		}
	}
	wanted.storeIn(route)
	return nil
}

// storeIn sets the fields of route, and the ability that it needs for m.
func (m MinInSync) storeIn(route *storagepb.RouteRecord) {
	ability := metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_MIN_IN_SYNC)
	route.MinInSyncReplicas, route.MinInSyncIsExplicit = m.Replicas, m.Explicit
	route.RequiredAbilities = (RequiredAbilities(route) &^ ability).List()
	if m.Replicas > 1 {
		AddAbilities(route, ability)
	}
}

// initMinInSync sets the minimum of a new table. The commit of the table announces it. A table that
// can't get the cluster's default now may get it later.
func (a *applier) initMinInSync(v state.View, route *storagepb.RouteRecord, cmd *storagepb.CreateTable) error {
	if cmd.Commit && cmd.MinInSyncReplicas > 0 {
		return metasrv.InvalidArgument("min_in_sync_replicas", "can't be set for a table that is created without a commit")
	} else if cmd.Commit {
		return nil
	}
	err := a.setMinInSync(v, route, cmd.MinInSyncReplicas)
	if cmd.MinInSyncReplicas == 0 && errors.Is(err, metasrv.ErrNodeLacksAbility) {
		return nil
	}
	return err
}

// changeMinInSync is setMinInSync for an existing table. It stores and announces a change.
func (a *applier) changeMinInSync(tx state.Tx, route *storagepb.RouteRecord, requested uint32) error {
	before := minInSyncOf(route)
	if err := a.setMinInSync(tx, route, requested); err != nil || minInSyncOf(route) == before {
		return err
	}
	announceConfigs(route)
	putRoute(tx, route)
	return nil
}

// announceConfigs has all replicas of route sent their configuration again. Regions that wait after
// a restore get it with their next leader.
func announceConfigs(route *storagepb.RouteRecord) {
	route.RouteVersion++
	for _, region := range route.Regions {
		if !AwaitsRestore(region) {
			region.ConfVersion++
		}
	}
}

// fitReplicasAndMinInSync keeps the minimum of route within its replication factor, which a
// rollback may have lowered. An explicit minimum wins.
func fitReplicasAndMinInSync(route *storagepb.RouteRecord) {
	switch {
	case route.MinInSyncReplicas <= route.Replicas:
	case route.MinInSyncIsExplicit:
		route.Replicas = route.MinInSyncReplicas
	default:
		DefaultMinInSync(route.MinInSyncReplicas, route.Replicas).storeIn(route)
		announceConfigs(route)
	}
}

// planDefault returns the route of a table with the cluster's default, or nil if that changes
// nothing. It returns a *metasrv.Error if the table can't get the default now.
func (a *applier) planDefault(v state.View, id metasrv.TableID) (*storagepb.RouteRecord, error) {
	if !catalog.IsMaintained(tableState(v, id)) || IsTableUnreconciled(v, id) {
		return nil, nil
	}
	route, err := Route(v, id)
	if err != nil || route.MinInSyncIsExplicit || a.checkGetInstructions(v, route, "") != nil {
		return nil, err
	}
	before := route.MinInSyncReplicas
	if err := a.setMinInSync(v, route, 0); err != nil || route.MinInSyncReplicas == before {
		return nil, err
	}
	for _, region := range route.Regions {
		if n := CountInSync(region); before < route.MinInSyncReplicas && n < route.MinInSyncReplicas {
			return nil, metasrv.ErrTooFewInSync.With("region %s has only %d in sync, so it would refuse writes", metasrv.RegionID(region.RegionId), n)
		}
	}
	return route, nil
}

// NeedsMinInSyncDefault reports whether APPLY_MIN_IN_SYNC_DEFAULT would change a table. It returns
// a *metasrv.Error if the table lacks the default, but can't get it now.
func NeedsMinInSyncDefault(v state.View, registered NodeLookupFunc, id metasrv.TableID) (bool, error) {
	route, err := (&applier{registered: registered}).planDefault(v, id)
	return route != nil, err
}

// applyMinInSyncDefault skips the tables that can't get the default.
func (a *applier) applyMinInSyncDefault(tx state.Tx, cmd *storagepb.ApplyMinInSyncDefault) (*emptypb.Empty, error) {
	for _, id := range cmd.TableIds {
		route, err := a.planDefault(tx, metasrv.TableID(id))
		if _, refused := errors.AsType[*metasrv.Error](err); err != nil && !refused {
			return nil, err
		}
		if route != nil {
			announceConfigs(route)
			putRoute(tx, route)
		}
	}
	return &emptypb.Empty{}, nil
}

// restoreMinInSync gives a restored table the minimum that its datanodes have stored, if that is
// higher. It counts as explicit unless the restored default explains it.
func restoreMinInSync(tx state.Tx, cmd *storagepb.RestoreTable) error {
	if cmd.MinInSyncReplicas == 0 {
		return nil
	}
	settings, err := config.Of(tx)
	if err != nil {
		return err
	}
	route, err := Route(tx, metasrv.TableID(cmd.TableId))
	if err != nil || cmd.MinInSyncReplicas <= route.MinInSyncReplicas {
		return err
	}
	route.Replicas = max(ReplicationFactor(route), cmd.MinInSyncReplicas)
	MinInSync{cmd.MinInSyncReplicas, cmd.MinInSyncIsExplicit || cmd.MinInSyncReplicas > settings.MinInSyncReplicas}.storeIn(route)
	announceConfigs(route)
	putRoute(tx, route)
	return nil
}
