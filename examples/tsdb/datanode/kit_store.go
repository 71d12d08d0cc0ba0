package datanode

import (
	"cmp"
	"context"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	leaderRole   = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	followerRole = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	learnerRole  = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
)

// kitStore implements kit.Store. Roles and epochs are in the SQLite file of each replica.
type kitStore struct {
	*kit.Folder
	*Service
}

func (s kitStore) Regions() (ids []metasrv.RegionID) {
	for _, r := range s.store.Replicas() {
		ids = append(ids, r.Region())
	}
	return ids
}

func (s kitStore) State(region metasrv.RegionID) (kit.ReplicaState, bool) {
	r, err := s.store.Replica(region)
	if err != nil {
		return kit.ReplicaState{}, false
	}
	state := r.State()
	return kit.ReplicaState{
		Region: region, ID: r.ID(), Table: tableOf(r), LogEnd: kit.Position(state.LastPosition()), Damage: r.DamageError(),
		Assignment: kit.Assignment{Role: state.Role, Demoted: state.Demoted, Epoch: state.LeaderEpoch, ConfVersion: state.ConfVersion, Config: state.Config},
	}, true
}

// tableOf returns the definition of r's table. For a replica that a release has created, only the
// name and the schema are known.
func tableOf(r *store.Replica) *metasrvpb.Table {
	d := r.Definition()
	if d == nil || d.GetTable() != nil {
		return d.GetTable()
	}
	return &metasrvpb.Table{Id: uint64(r.Region().Table()), TableName: d.GetTableName(), Schema: d.GetSchema()}
}

func (s kitStore) FillStat(stat *metasrvpb.RegionStat) {
	if r, err := s.store.Replica(metasrv.RegionID(stat.GetRegionId())); err == nil {
		g := s.region(r)
		stat.TableName, stat.ApproximateRows = r.Definition().GetTableName(), r.State().Rows
		stat.ApproximateSize = g.bytes.Load() + g.copyBytesReceived.Load()
	}
}

func (s kitStore) Create(ctx context.Context, state kit.ReplicaState) error {
	_, err := s.store.Create(ctx, &tsdbpb.CreateRegionRequest{
		Route:       &tsdbpb.Route{RegionId: uint64(state.Region), ReplicaId: uint64(state.ID), LeaderEpoch: state.Epoch},
		ConfVersion: state.ConfVersion, Role: learnerRole, // until it has its configuration
		TableName: state.Table.GetTableName(), Schema: state.Table.GetSchema(), Table: state.Table,
	})
	if err != nil {
		return err
	}
	return s.Assign(ctx, state.Region, state.Assignment)
}

func (s kitStore) Assign(ctx context.Context, region metasrv.RegionID, a kit.Assignment) error {
	r, err := s.store.Replica(region)
	if err != nil {
		return err
	}
	return r.UpdateState(ctx, func(state *store.State) error {
		if a.Role == leaderRole && (state.Role != leaderRole || a.Epoch > state.LeaderEpoch) {
			state.EpochStart = state.StoredSeq
		}
		state.Role, state.Demoted, state.LeaderEpoch, state.ConfVersion, state.Config = a.Role, a.Demoted, a.Epoch, a.ConfVersion, a.Config
		return nil
	})
}

func (s kitStore) Drop(ctx context.Context, state kit.ReplicaState) error {
	r, _ := s.store.Replica(state.Region) // nil is in no map
	defer s.removeRegionState(r)
	_, err := s.store.Drop(ctx, state.Region, state.ID, state.Epoch)
	return err
}

// SaveRollback implements kit.RollbackStore.
func (s kitStore) SaveRollback(ctx context.Context, state kit.ReplicaState, after kit.Position) error {
	r, err := s.store.Replica(state.Region)
	if err != nil {
		return err
	}
	return s.WriteRollback(state, after, func(dir string) error { return r.SaveRollback(ctx, store.Position(after), dir) })
}

// CheckFiles implements kit.DiskChecker.
func (s kitStore) CheckFiles(region metasrv.RegionID) error {
	r, err := s.store.Replica(region)
	if err != nil {
		return err
	}
	return cmp.Or(s.Folder.CheckFiles(region), r.CheckFiles())
}

// Reopen implements kit.Reopener.
func (s kitStore) Reopen(ctx context.Context, region metasrv.RegionID) { s.store.Reopen(ctx, region) }

func (s kitStore) CatchUp(ctx context.Context, f *kit.Follower) (*kit.Ack, error) {
	p := f.Progress()
	r, err := s.store.Replica(metasrv.RegionID(p.Route.GetRegionId()))
	if err != nil {
		return nil, err
	}
	return s.region(r).senderTo(ctx, f).catchUp(ctx, p)
}

func kitRoute(route *tsdbpb.Route) *kit.Route {
	route = cmp.Or(route, &tsdbpb.Route{})
	return &kit.Route{
		RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(), LeaderEpoch: route.GetLeaderEpoch(), Awaited: route.GetAwaited(),
		SchemaVersion: route.GetSchemaVersion(), Schema: route.GetSchema(), Forks: route.GetForks(), VerifiedSequence: route.VerifiedSequence,
		Stamp: route.GetStamp(),
	}
}

func tsdbRoute(route *kit.Route) *tsdbpb.Route {
	route = cmp.Or(route, &kit.Route{})
	return &tsdbpb.Route{
		RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(), LeaderEpoch: route.GetLeaderEpoch(), Awaited: route.GetAwaited(),
		SchemaVersion: route.GetSchemaVersion(), Schema: route.GetSchema(), Forks: route.GetForks(), VerifiedSequence: route.VerifiedSequence,
		Stamp: route.GetStamp(),
	}
}
